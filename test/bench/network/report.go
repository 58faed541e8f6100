package main

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/report/page"
	"github.com/kelpiehq/kelpie/internal/lab/measure"
)

// The names of figures.
const (
	rate = "rate" // a second
	busy = "busy" // percent of the workers' time
	p50  = "p50"  // ms
	p99  = "p99"
)

// figures are the result of one trial.
type figures map[string]float64

// turn has the figures of one run, by system and case.
type turn map[string]map[string]figures

type runFigures struct {
	Sync    time.Duration `json:"sync_ns"`
	Systems turn          `json:"systems"`
}

// report is the result of the program.
type report struct {
	Machine   measure.Machine `json:"machine"`
	Versions  []string        `json:"versions"`
	RoundTrip time.Duration   `json:"round_trip_ns"`
	Skipped   []string        `json:"skipped,omitempty"`
	Labels    []string        `json:"labels"`
	Runs      []runFigures    `json:"runs"`
}

// write writes two tables for each time of a sync.
func (r *report) write(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s, %d cores, %s\n%s\n", r.Machine.CPU, r.Machine.Cores, r.Machine.Go, strings.Join(r.Versions, ", "))
	for _, what := range r.Skipped {
		fmt.Fprintln(&b, "without", what)
	}
	var syncs []time.Duration
	turns := map[time.Duration][]turn{}
	for _, run := range r.Runs {
		if turns[run.Sync] == nil {
			syncs = append(syncs, run.Sync)
		}
		turns[run.Sync] = append(turns[run.Sync], run.Systems)
	}
	for _, sync := range syncs {
		fmt.Fprintf(&b, "\nround trip %v, sync %v: medians of %d runs, and their range\n", r.RoundTrip, sync, len(turns[sync]))
		r.figureTable(turns[sync], 2*r.RoundTrip+sync).Text(&b)
		r.targetTable(turns[sync], r.RoundTrip == targetRoundTrip && sync == targetSync).Text(&b)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// figureTable has all figures. write is the least time of a confirmed write: a round trip to the
// leader, one to a replica, and one sync on both at the same time.
func (r *report) figureTable(turns []turn, write time.Duration) page.Table {
	t := page.Table{Head: append([]string{"CASE", "", "", "LIMIT"}, r.Labels...)}
	for _, c := range cases {
		for _, line := range c.lines(write) {
			row := []string{c.name, c.title, line.unit, line.limit}
			measured := false
			for _, label := range r.Labels {
				values := figureOf(c.name, line.figure).all(turns, label)
				row = append(row, cell(values))
				measured = measured || len(values) > 0
			}
			if measured {
				t.Rows = append(t.Rows, row)
			}
		}
	}
	return t
}

// line is a figure of a case, with its physical limit.
type line struct{ figure, unit, limit string }

func (c benchCase) lines(write time.Duration) []line {
	writeMS := number(write.Seconds() * 1000)
	switch {
	case c.trial == "start":
		return []line{{p50, "median ms", writeMS}, {p99, "p99 ms", writeMS}}
	case c.callers == 1:
		return []line{{p50, "median ms", writeMS}}
	case c.handler > 0:
		return []line{{busy, "% busy", "100"}, {rate, "jobs/s", number(float64(c.workers) / c.handler.Seconds())}}
	case c.trial == "once", c.trial == "flows":
		return []line{{rate, "steps/s", number(float64(cmp.Or(c.callers, c.workers)) / write.Seconds())}}
	case c.trial == "enqueue":
		return []line{{rate, "jobs/s", number(float64(c.callers) / write.Seconds())}}
	}
	return []line{{rate, "jobs/s", "the CPU"}}
}

// targetTable has what Kelpie should reach. It judges only with the delays that the targets are for.
func (r *report) targetTable(turns []turn, judge bool) page.Table {
	labels := slices.DeleteFunc(slices.Clone(r.Labels), func(label string) bool { return !strings.HasPrefix(label, kelpieName) })
	t := page.Table{Head: append([]string{"TARGET", "LIMIT"}, labels...)}
	if judge {
		t.Head = append(t.Head, "MUST", "AIM", "")
	}
	for _, one := range targets {
		values := one.value.all(turns, kelpieName)
		if len(values) == 0 {
			continue
		}
		row := []string{one.title, one.limit}
		for _, label := range labels {
			row = append(row, cell(one.value.all(turns, label)))
		}
		if judge {
			must, verdict := one.judge(measure.Median(values))
			row = append(row, must, number(one.aim), verdict)
		}
		t.Rows = append(t.Rows, row)
	}
	return t
}

func cell(values []float64) string {
	switch len(values) {
	case 0:
		return "-"
	case 1:
		return number(values[0])
	}
	return fmt.Sprintf("%s (%s to %s)", number(measure.Median(values)), number(slices.Min(values)), number(slices.Max(values)))
}

func number(v float64) string {
	switch {
	case v >= 100:
		return page.Count(int64(v + 0.5))
	case v >= 10:
		return page.Decimal(v, 1)
	}
	return page.Decimal(v, 2)
}
