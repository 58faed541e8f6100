package check

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A pull worker may prefetch jobs: it gets more jobs than it has free slots, and holds the extra jobs "ahead" until
// a slot is free. Such a job counts as active although it has not started, so Kelpie must never prefetch a job that
// this could harm, such as a job with only one attempt left.
//
// In a chaos run, each worker records what it does in a file, its ledger. The rule "ahead" checks each job that a
// ledger records as prefetched, and that no job both ran and was given back (result L in the log). takenahead.go
// does the first check for nodes.

// heldJob is a prefetched job that waited in a pull worker for a free slot.
type heldJob struct {
	history.Mark       // the ledger's line about its arrival
	until        int64 // when it started or was given back, by the test machine's clock; or the constant never
}

// checkAhead checks which jobs the pull workers prefetched, and that a worker never ran a job that it gave back.
// That a job which was given back spends no attempt is checked elsewhere, by checkAnswers and the model in package
// life.
func (j *judge) checkAhead() {
	if j.h.Run.Settings.PullAhead == 0 {
		return
	}
	held := map[*attempt]*heldJob{}
	for _, m := range j.h.Marks {
		a := j.claimOfMark(m)
		switch {
		case a == nil:
		case m.E == history.HeldAhead:
			held[a] = &heldJob{m, never}
		case held[a] != nil:
			held[a].until = min(held[a].until, m.T)
		}
		if a != nil && m.E == history.GivenBack {
			j.checkGivenBack(a, m.Worker)
		}
	}
	j.events[heldAhead] = len(held)
	j.checkHeld(held)
	j.countFaultsAhead(held)
}

func (j *judge) checkGivenBack(a *attempt, worker string) {
	j.checked(ahead, 1)
	if slices.ContainsFunc(j.runs.byJob[a.key], func(r *run) bool { return r.claim == a }) {
		j.violated(ahead, "%s gave %s with fence %d back, and also ran it", worker, a.key, a.fence)
	}
	if a.end != nil && a.end.pulled && a.end.verb == "L" {
		j.events[givenBack]++
	}
}

// checkHeld checks the claim of each prefetched job. It walks through the log, because the check depends on the
// limit and the rate that the queue had at the time of the claim.
func (j *judge) checkHeld(held map[*attempt]*heldJob) {
	limits, rates := map[string]int{}, map[string]int{}
	for _, s := range j.h.Steps {
		for _, m := range s.Moves {
			before := limits[s.Queue] + rates[s.Queue]
			switch m.What {
			case history.Limit:
				limits[s.Queue] = m.Max
			case history.Rates:
				text, _, _ := strings.Cut(m.Key, ",")
				rates[s.Queue] = jobdata.DecodeRate(text).Jobs
			case history.Claim:
				if a := j.log.byToken[token{key{s.Queue, m.ID}, m.Fence, m.Session}]; held[a] != nil {
					j.checkMayWait(a, held[a].Worker, before > 0)
				}
			}
			if before == 0 && limits[s.Queue]+rates[s.Queue] > 0 && holdsAt(held, s.Queue, j.at(s)) {
				j.events[limitsAhead]++
			}
		}
	}
}

// checkMayWait checks that a job was allowed to be prefetched. The argument "limited" says that its queue had a
// limit or a rate.
func (j *judge) checkMayWait(a *attempt, worker string, limited bool) {
	j.checked(ahead, 1)
	earlier := j.log.byJob[a.key][:slices.Index(j.log.byJob[a.key], a)]
	why := ""
	switch {
	case a.spent+1 == a.max:
		why = "it had only one attempt left"
	case limited:
		why = "its queue had a limit or a rate"
	case slices.ContainsFunc(j.calls.made[a.key], func(c *call) bool { return c.Group != "" }):
		why = "it has a group"
	// An operator's retry resets the count of crashes.
	case len(earlier) > 0 && j.crashes(earlier[len(earlier)-1]) > 0 && len(j.log.when[history.Revive][a.key]) == 0:
		why = "it had seen a crash"
	default:
		return
	}
	j.violated(ahead, "%s got %s with fence %d ahead, but %s", worker, a.key, a.fence, why)
}

// holdsAt reports whether a prefetched job of the queue was waiting in a worker at time t.
func holdsAt(held map[*attempt]*heldJob, queue string, t int64) bool {
	for _, h := range held {
		if h.Queue == queue && h.T <= t && t <= h.until && h.until != never {
			return true
		}
	}
	return false
}

// countFaultsAhead counts, for Coverage, the kills, stops and freezes that hit a worker while it held prefetched
// jobs.
func (j *judge) countFaultsAhead(held map[*attempt]*heldJob) {
	events := map[string]string{"KILL": killsAhead, "TERM": stopsAhead, "STOP": freezesAhead}
	for _, b := range j.faults.all {
		hit := b.hits[0]
		for _, h := range held {
			arrived := h.T <= hit.T || hit.Signal == "TERM" // an open poll still brings jobs
			if h.Worker == hit.Target && h.PID == hit.PID && arrived && hit.T <= h.until {
				j.events[events[hit.Signal]]++
				break
			}
		}
	}
}
