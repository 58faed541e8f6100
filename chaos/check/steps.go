package check

import (
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// In a flow, a step must not start before the steps that it waits for have ended as its "when" requires: completed,
// failed, or ended in any way. After a chaos run, the rule "steps" checks that at the start of each step's first
// job. It relies on what the handlers have recorded and on the log of each queue. It does not use Kelpie's own
// record of the flow, because a bug could make that record wrong too.
//
// The functions ask what may have been true at a time t, and answer yes if the history leaves it open. So a
// violation is reported only if it is certain.

// checkStart checks that a step was ready when its first job started. If the flow was cancelled, the step must have
// been ready before the cancel. A retry of the flow opens failed steps again, so the end of an earlier step counts
// if it happened at any time before.
func (f *flow) checkStart(s history.FlowStep) {
	all := f.runsOf(s)
	if len(all) == 0 {
		return
	}
	f.checked(steps, 1)
	switch first := all[0]; {
	case !f.ready(s, first.T):
		f.violated(steps, "%s started as job %s of %s, but its step needs %v %s", first.key(), first.Flow.Name, f.start.ID, s.After, s.When)
	case len(f.cancel) > 0 && f.cancel[0].phase == history.OK && !f.lossy && !f.ready(s, f.cancel[0].ended):
		f.violated(steps, "%s, step %s became ready after the cancel, and started", f.start.ID, s.Name)
	}
}

// ready reports whether a step may have been allowed to start by t.
func (f *flow) ready(s history.FlowStep, t int64) bool {
	if s.When == completed {
		return f.allBefore(s, func(before history.FlowStep) bool { return f.ready(before, t) && f.jobsEnded(before, t, false) })
	}
	return f.allBefore(s, func(before history.FlowStep) bool { return f.stepEnded(before, t) }) && (s.When != failed || f.failureBefore(s, t))
}

// stepEnded reports whether a step may have ended by t: its jobs have ended, or it was skipped.
func (f *flow) stepEnded(s history.FlowStep, t int64) bool {
	return f.ready(s, t) && f.jobsEnded(s, t, true) || f.maySkip(s, t)
}

// maySkip reports whether a step may have been skipped by t.
func (f *flow) maySkip(s history.FlowStep, t int64) bool {
	if !f.allBefore(s, func(before history.FlowStep) bool { return f.stepEnded(before, t) }) {
		return false
	}
	spoils := func(name string) bool { return f.hasFailure(f.steps[name], t) || f.maySkip(f.steps[name], t) }
	return s.When == failed || s.When == completed && slices.ContainsFunc(s.After, spoils)
}

// allBefore reports whether the function ok accepts each step that s waits for.
func (f *flow) allBefore(s history.FlowStep, ok func(history.FlowStep) bool) bool {
	return !slices.ContainsFunc(s.After, func(name string) bool { return !ok(f.steps[name]) })
}

// anyBefore reports whether the function ok accepts any step that s waits for, directly or indirectly.
func (f *flow) anyBefore(s history.FlowStep, ok func(history.FlowStep) bool) bool {
	return slices.ContainsFunc(s.After, func(name string) bool { return ok(f.steps[name]) || f.anyBefore(f.steps[name], ok) })
}

func (f *flow) failureBefore(s history.FlowStep, t int64) bool {
	return f.anyBefore(s, func(before history.FlowStep) bool { return f.hasFailure(before, t) })
}

func (f *flow) hasFailure(s history.FlowStep, t int64) bool {
	return f.lostCancel(t) || slices.ContainsFunc(f.runsOf(s), func(r *run) bool { return f.outcome(r, t) == failed })
}

// lostCancel reports whether Redis may have lost a cancel of the flow from before t. The flow then goes on, and the
// jobs that the cancel had already reached count as failed.
func (f *flow) lostCancel(t int64) bool { return f.lossy && len(f.cancel) > 0 && f.cancel[0].T < t }

// jobsEnded reports whether all jobs of a step had completed by t. With orFailed, they may also have failed.
// Handlers can add jobs to their own step and to other steps. So the search begins with the first jobs of this step
// and of the steps that add to it, and follows the jobs that each of them added.
func (f *flow) jobsEnded(s history.FlowStep, t int64, orFailed bool) bool {
	var done func(history.FlowJob) bool
	done = func(job history.FlowJob) bool {
		pending := func(added history.FlowJob) bool {
			return (added.Step == s.Name || added.Step == job.Step) && !done(added)
		}
		mayFail := orFailed && job.Step == s.Name
		return mayFail && f.lostCancel(t) || slices.ContainsFunc(f.attempts[job], func(r *run) bool {
			end := f.outcome(r, t)
			return end == completed && !slices.ContainsFunc(r.Flow.Added, pending) || end == failed && mayFail
		})
	}
	for _, from := range f.start.Graph.Steps {
		for i := range from.Jobs {
			if (from.Name == s.Name || slices.Contains(from.AddsTo, s.Name)) && !done(from.Job(i)) {
				return false
			}
		}
	}
	return true
}

// outcome returns completed or failed if the run r had ended its job in that way by t, and otherwise "".
func (f *flow) outcome(r *run, t int64) string {
	ok := r.outcome == "ok" && r.ended <= t
	switch {
	case r.T > t:
	case f.lossy && ok:
		return completed
	case f.lossy && r.outcome != "ok":
		return failed
	case r.claim == nil || r.claim.end == nil || f.at(history.Step{US: r.claim.end.us, T: r.T}) > t+clockSlop:
	case r.claim.end.verb == "C" && ok:
		return completed
	case r.claim.end.verb == removal || r.claim.end.to == life.Dead || r.claim.end.to == life.Cancelled:
		return failed
	}
	return ""
}
