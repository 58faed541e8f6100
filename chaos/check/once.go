package check

import (
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// A user gives a job only one attempt if running it twice would be worse than not running it, as with a payment.
// Kelpie then promises that no crash or stop of a node starts the job again. After a chaos run, the rule "once"
// checks that promise against the ledgers, the files in which handlers record each start. A second start is allowed
// only if somebody asked for it (by a snooze, a pull worker's release, or an operator's retry), or if Redis lost
// writes.

// checkOnce checks that a job with one attempt starts at most once.
func (j *judge) checkOnce() {
	for _, k := range sorted(j.runs.byJob) {
		list := j.runs.byJob[k]
		for _, first := range list {
			if first.claim == nil || first.claim.max != 1 {
				continue
			}
			j.checked(once, 1)
			again := slices.IndexFunc(list, func(r *run) bool {
				return r != first && r.claim != nil && !claimedLater(first, r) && !j.mayStartAgain(first, r)
			})
			if again >= 0 {
				j.violated(once, "%s has one attempt, and started on %s with fence %d and on %s with fence %d",
					k, first.Node, first.Fence, list[again].Node, list[again].Fence)
				break
			}
		}
	}
}

// mayStartAgain reports whether a job with one attempt was allowed to start the run "next" after the run "first".
// The claim of "next" must not be older than the claim of "first". In the log, the verb L is a release and S a
// snooze.
func (j *judge) mayStartAgain(first, next *run) bool {
	a := first.claim
	from := min(first.T, next.T, j.at(history.Step{US: a.us, T: first.T}))
	switch end := a.end; {
	case a.lost, a.undone != nil, j.faults.during(from, max(first.T, next.T), j.faults.loses) != nil:
		return true // the log may lack what Redis lost
	case end == nil || next.claim == a:
		return false
	case end.to != life.Waiting && end.to != life.Delayed:
		return true // the job had ended; the rule "final" checks that a retry or a new enqueue came first
	case end.verb == "L":
		return end.pulled || first.outcome == "snooze"
	default:
		return end.verb == "S"
	}
}
