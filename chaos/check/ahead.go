package check

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// heldJob is an attempt that waited in a pull worker for a slot.
type heldJob struct {
	history.Mark       // its arrival
	until        int64 // T at which it started or was given back, or never
}

// checkAhead checks which jobs pull workers got ahead, and that those which they gave back did not
// run. checkAnswers and the model of a job check that they returned without spending an attempt.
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
	j.events[HeldAhead] = len(held)
	j.checkHeld(held)
	j.countFaultsAhead(held)
}

func (j *judge) checkGivenBack(a *attempt, worker string) {
	j.checked(Ahead, 1)
	if slices.ContainsFunc(j.runs.byJob[a.key], func(r *run) bool { return r.claim == a }) {
		j.violated(Ahead, "%s gave %s with fence %d back, and also ran it", worker, a.key, a.fence)
	}
	if a.end != nil && a.end.pulled && a.end.verb == "L" {
		j.events[GivenBack]++
	}
}

// checkHeld follows the limits and rates in the log, and checks the claim of each held job.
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
				j.events[LimitsAhead]++
			}
		}
	}
}

// checkMayWait checks that a job may wait for a slot. limited says that its queue had a limit or a rate.
func (j *judge) checkMayWait(a *attempt, worker string, limited bool) {
	j.checked(Ahead, 1)
	earlier := j.log.byJob[a.key][:slices.Index(j.log.byJob[a.key], a)]
	why := ""
	switch {
	case a.spent+1 == a.max:
		why = "it had only one attempt left"
	case limited:
		why = "its queue had a limit or a rate"
	case slices.ContainsFunc(j.calls.made[a.key], func(c *call) bool { return c.Group != "" }):
		why = "it has a group"
	case len(earlier) > 0 && j.crashes(earlier[len(earlier)-1]) > 0 && len(j.log.when[history.Revive][a.key]) == 0: // a retry forgets crashes
		why = "it had seen a crash"
	default:
		return
	}
	j.violated(Ahead, "%s got %s with fence %d ahead, but %s", worker, a.key, a.fence, why)
}

// holdsAt reports whether a job of a queue waited in a worker at some time.
func holdsAt(held map[*attempt]*heldJob, queue string, t int64) bool {
	for _, h := range held {
		if h.Queue == queue && h.T <= t && t <= h.until && h.until != never {
			return true
		}
	}
	return false
}

// countFaultsAhead counts the signals that hit a worker while jobs waited in it.
func (j *judge) countFaultsAhead(held map[*attempt]*heldJob) {
	events := map[string]string{"KILL": KillsAhead, "TERM": StopsAhead, "STOP": FreezesAhead}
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
