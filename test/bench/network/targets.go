package main

// The delays that the targets are for.
const targetRoundTrip, targetSync = ms, 2 * ms

// target is what Kelpie should reach.
type target struct {
	title     string
	value     value
	limit     string  // physical
	must, aim float64 // must is 0 if the figure is only reported
	lower     bool    // is better
}

var targets = []target{
	{title: "% busy, 10 Go workers, jobs of 10 ms", value: figureOf("busy-10", busy), limit: "100", must: 90, aim: 99},
	{title: "% busy, 100 Go workers", value: figureOf("busy-100", busy), limit: "100", must: 90, aim: 99},
	{title: "% busy, 10 Go workers, 20 queues", value: figureOf("busy-10-20q", busy), limit: "100", must: 85, aim: 95},
	{title: "% busy, 100 Go workers, 20 queues", value: figureOf("busy-100-20q", busy), limit: "100", must: 85, aim: 95},
	{title: "% busy, TypeScript", value: figureOf("busy-ts", busy), limit: "100", must: 85, aim: 95},
	{title: "p99 of a start, 20 queues against one", value: ratio(figureOf("start-20q", p99), figureOf("start", p99)), limit: "1", must: 3.5, aim: 1.5, lower: true},
	{title: "median of a start, in calls", value: ratio(figureOf("start", p50), call), limit: "1", must: 2.6, aim: 1.5, lower: true},
	{title: "an enqueue beside a replica that syncs in 90 ms, in calls", value: ratio(figureOf("slow-replica", p50), call), limit: "1", must: 1.5, aim: 1.2, lower: true},
	{title: "the same if it syncs in 40 ms", value: ratio(figureOf("slow-replica-40", p50), call), limit: "1", must: 1.5, aim: 1.2, lower: true},
	{title: "steps of Once in the time of a call", value: inOneCall("once"), limit: "100", must: 12, aim: 20},
	{title: "steps of 50 flows in the time of a call", value: inOneCall("flows"), limit: "50", must: 2, aim: 4},
	{title: "10 workers against the faster peer, jobs of 10 ms", value: againstPeers("busy-10"), limit: "about 1", must: 0.95, aim: 1},
	{title: "the same with empty handlers", value: againstPeers("drain-10"), limit: "the CPU", aim: 2},
}

func (t target) judge(got float64) (must, verdict string) {
	if t.must == 0 {
		return "-", ""
	}
	must, met := "at least ", got >= t.must
	if t.lower {
		must, met = "at most ", got <= t.must
	}
	if met {
		return must + number(t.must), "met"
	}
	return must + number(t.must), "missed"
}

// value computes a number of a system from one run. It returns 0 if a figure is missing.
type value func(t turn, label string) float64

func (v value) all(turns []turn, label string) (values []float64) {
	for _, t := range turns {
		if one := v(t, label); one > 0 {
			values = append(values, one)
		}
	}
	return values
}

func figureOf(caseName, figure string) value {
	return func(t turn, label string) float64 { return t[label][caseName][figure] }
}

// call is the time of one enqueue in that run, in ms.
var call = figureOf(callCase, p50)

func ratio(a, b value) value {
	return func(t turn, label string) float64 {
		if b(t, label) == 0 {
			return 0
		}
		return a(t, label) / b(t, label)
	}
}

func inOneCall(caseName string) value {
	return func(t turn, label string) float64 { return t[label][caseName][rate] * call(t, label) / 1000 }
}

func againstPeers(caseName string) value {
	return ratio(figureOf(caseName, rate), func(t turn, _ string) (fastest float64) {
		for _, p := range peers {
			fastest = max(fastest, t[p.name][caseName][rate])
		}
		return fastest
	})
}
