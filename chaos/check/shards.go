package check

import (
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// onOneClock translates a step from the clock of its own master to that of the sessions.
func (j *judge) onOneClock(s history.Step) history.Step {
	ahead := j.h.Run.ClocksAhead[s.Queue]
	if ahead == 0 {
		return s
	}
	s.US, s.Moves = s.US-ahead*1000, slices.Clone(s.Moves)
	for i, m := range s.Moves {
		switch m.What {
		case history.Promote:
			s.Moves[i].Due -= ahead
		case history.HoldGroup:
			s.Moves[i].Until -= ahead
		}
	}
	return s
}

// later reports whether a time in one log is certainly after a time in another.
func (j *judge) later(a, b int64) bool {
	return a > b+clockSlop || a > b && len(j.h.Run.ClocksAhead) == 0
}

// measureOtherShards measures what the fault of a shard did to the queues of other shards.
func (j *judge) measureOtherShards() {
	end := j.h.Run.Begin + j.h.Run.Settings.Duration.Microseconds() // no jobs arrive after it
	for _, b := range j.faults.all {
		for _, queue := range b.hits[0].Spared {
			last, pause, cancelled := b.begin, int64(0), 0.0
			until := min(b.end, end)
			for _, r := range j.runs.all {
				if r.Queue != queue {
					continue
				}
				if r.T > last && r.T <= until {
					last, pause = r.T, max(pause, r.T-last)
				}
				if r.cause == "session lost" && r.ended >= b.begin && r.T <= b.end && !j.log.removed[r.key()] { // a removal gives the same cause
					cancelled++
				}
			}
			j.v.Measures[OthersCancelled] += cancelled
			j.v.Measures[OthersPause] = max(j.v.Measures[OthersPause], float64(max(pause, until-last))/1000)
		}
	}
}
