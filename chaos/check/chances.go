package check

import (
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// Some of Kelpie's protections act only in rare situations, such as a cancel of a job whose node has just died. A
// chaos run that never meets the situation proves nothing about the protection. So a scenario can require these
// situations (package evidence names them), the run provokes them, and the functions here count how often they
// really arose. Too few make the verdict UNKNOWN.
//
// The functions count the situation and not Kelpie's reaction. A build with a planted bug then reaches the same
// count, and fails instead of being UNKNOWN.

// countChance counts a move (a state change in the log) that meets a running attempt in a rare situation: the late
// result of an older attempt, or the reclaim of a cancelled job from a dead node. It must be called before the move
// is applied.
func (j *judge) countChance(k key, m history.Move) {
	attempts := j.log.byJob[k]
	if len(attempts) == 0 || attempts[len(attempts)-1].end != nil {
		return
	}
	refusedLate := m.What == history.Stale && j.log.whyStale(m, k) == refused
	acceptedLate := m.What == history.Settle && m.Shown != 0
	switch {
	case refusedLate, acceptedLate:
		j.events[evidence.LateResult]++
	case m.What == history.Reclaim && attempts[len(attempts)-1].marked:
		j.events[evidence.CancelOnDeadNode]++
	}
}

// countChances counts the rare situations in one step of a flow that has ended.
func (f *flow) countChances(s history.FlowStep) {
	for _, job := range f.final.Steps[s.Name].List {
		k := key{s.Queue, job.ID}
		enqueued := f.log.stored[k] != nil
		if len(f.cancel) > 0 && job.State == failed && !enqueued {
			f.events[evidence.CancelOfMissingJob]++
		}
		if slices.ContainsFunc(f.log.byJob[k], f.completedDuringLostLooks) {
			f.events[evidence.EndDuringLostLooks]++
		}
	}
	undisturbed := len(f.cancel)+len(f.retries) == 0
	if undisturbed && s.When == completed && s.Jobs > 0 && slices.ContainsFunc(s.After, f.hasRemovedJob) {
		f.events[evidence.RemovalBeforeStep]++
	}
}

// completedDuringLostLooks reports whether an attempt completed (verb C) while a fault dropped the replies of
// flowlook.lua, the script with which the sweeper looks at the jobs of flows.
func (j *judge) completedDuringLostLooks(a *attempt) bool {
	if a.end == nil || a.end.verb != "C" {
		return false
	}
	t := j.at(history.Step{US: a.end.us})
	return slices.ContainsFunc(j.faults.all, func(b *fault) bool {
		return b.is("drop-reply") && b.plan.Script == "flowlook" && b.hits[0].T <= t && t <= b.heal
	})
}

// hasRemovedJob reports whether a job of a step was removed while it ran.
func (f *flow) hasRemovedJob(step string) bool {
	return slices.ContainsFunc(f.runsOf(f.steps[step]), func(r *run) bool {
		return r.claim != nil && r.claim.end != nil && r.claim.end.verb == removal
	})
}
