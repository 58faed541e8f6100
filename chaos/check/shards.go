package check

import (
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// On a Redis Cluster, the queues are spread over several masters (shards), and that gives the judge of a chaos run
// two more tasks. Each master stamps its log of state changes with its own clock, so times must be translated
// before two logs can be compared. And a fault of one shard must not disturb the queues on the other shards, so the
// judge measures whether they kept working.

// onOneClock translates the times of a step (a log entry) from the clock of its queue's master to the reference
// clock, which belongs to the master that stores the sessions.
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

// later reports whether time a in one log is certainly after time b in another log. On a Redis Cluster, the
// difference must exceed the tolerance between two clocks.
func (j *judge) later(a, b int64) bool {
	return a > b+clockSlop || a > b && len(j.h.Run.ClocksAhead) == 0
}

// measureOtherShards measures two things for the queues on healthy shards, during the fault of another shard: the
// longest time in which a queue started no job, and how many handlers were cancelled because their node lost its
// session.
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
