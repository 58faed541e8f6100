package check

import (
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
	"github.com/kelpiehq/kelpie/queue"
)

// A soak test is a long chaos run. It keeps several features busy for its whole length, in addition to ordinary
// jobs. Two of them are judged here: an agent ("kelpie cron") that runs the lines of a crontab each minute, and a
// replica with a slower disk that must keep up with its master.
//
// A feature that stopped after the first minute would hide its leaks. So the judge also counts the minutes in which
// each feature was used, and too few make the verdict UNKNOWN.

// silentPoll is how long an agent waits for a node that has fallen silent, in µs.
const silentPoll = 15 * second

// checkLines checks that each tick of a crontab started its command once and in time, and that its job completed. A
// start may be late by silentPoll plus mostLate, so by 20 s.
func (j *judge) checkLines() {
	for _, tick := range j.h.LineTicks {
		j.checked(ticks, 1)
		into := (tick.T - j.h.Run.Begin) / second
		switch {
		case j.missedItsAgent(tick):
		case len(tick.Starts) != 1 || tick.State != string(queue.Completed):
			j.violated(ticks, "the line %s was due %d s into the run, started %d times, and its job is %q", tick.Line, into, len(tick.Starts), tick.State)
		case tick.Starts[0] < tick.T:
			j.violated(ticks, "the line %s started before its tick, %d s into the run", tick.Line, into)
		default:
			j.countMinute(evidence.MinutesWithLines, tick.T)
			j.checkLateness("the line "+tick.Line, min(tick.T+silentPoll, tick.Starts[0]), tick.Starts[0])
		}
	}
}

// missedItsAgent reports whether the job of a tick never started because a fault hit the node that leased it,
// before the agent got the answer. That is allowed: a line of a crontab has only one attempt, so the job stays
// active until its lease ends, and is then dead.
func (j *judge) missedItsAgent(tick evidence.LineTick) bool {
	wasLeased := tick.State == string(queue.Active) || tick.State == string(queue.Dead)
	hitsNode := func(b *fault) bool {
		return slices.ContainsFunc(b.hits, func(h history.FaultEvent) bool { return h.PID != 0 })
	}
	return wasLeased && len(tick.Starts) == 0 && j.faults.during(tick.T, tick.T+mostLate, hitsNode) != nil
}

// checkLags checks that the slower replica has kept up between the faults.
func (j *judge) checkLags() {
	for _, lag := range j.h.Lags {
		j.checked(sickRule, 1)
		j.countMinute(evidence.MinutesWithLags, lag.T)
		j.v.Measures["replica_lag_max_ms"] = max(j.v.Measures["replica_lag_max_ms"], float64(lag.Took)/1000)
		if lag.Took > machines.LongestLag.Microseconds() {
			j.violated(sickRule, "the slower replica %s lagged for %d ms, %d s into the run", lag.Replica, lag.Took/1000, (lag.T-j.h.Run.Begin)/second)
		}
	}
}

// countCalls counts the minutes in which a handler got several jobs in one call. Those jobs need no check here,
// because the ordinary rules apply to them.
func (j *judge) countCalls() {
	for _, r := range j.runs.all {
		if r.Call > 1 {
			j.countMinute(evidence.MinutesWithCalls, r.T)
		}
	}
}

type minuteOf struct {
	event  string
	minute int64
}

// countMinute counts an event for Coverage, but at most once in each minute of the run.
func (j *judge) countMinute(event string, t int64) {
	at := minuteOf{event, (t - j.h.Run.Begin) / time.Minute.Microseconds()}
	if !j.minutes[at] {
		j.minutes[at] = true
		j.events[event]++
	}
}
