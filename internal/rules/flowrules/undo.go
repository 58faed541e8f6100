package flowrules

import "slices"

// An undo step has "when: failed", or needs the completion of an undo step. Its work is the steps
// before the one with "when: failed".
//
// A retry never runs an undo step together with its work. It defers the step: its start is taken
// back, its jobs leave their queue, and it is decided again when the work has ended. Its completed
// jobs stay completed, and the others keep their ids and saved values.

// Defer is the change of a job that has left its queue, and counts as open.
const Defer Verb = "W"

// The error of a deferred job has a round that no flow has.
const (
	deferredMark  = " deferred"
	deferredRound = -1
)

// IsDeferred reports that the job is cancelled in its queue only until its step starts again.
func (j *Job) IsDeferred() bool { return j.Error == deferredMark }

// undoes returns, for each step, whether it is an undo step and a step of its work fits.
func (p *Plan) undoes(fits func(step int) bool) []bool {
	all := p.behind(fits)
	for i, s := range p.Steps {
		if s.When != Failed {
			all[i] = s.When == Completed && slices.ContainsFunc(s.After, func(before int) bool { return all[before] })
		}
	}
	return all
}

func (p *Plan) undoSteps() []bool { return p.undoes(func(int) bool { return true }) }

// Levels returns, for each step, how many steps with "when: failed" lead to it. A retry of many jobs
// takes the lowest level first.
func (p *Plan) Levels() []int {
	levels := make([]int, len(p.Steps))
	for i, s := range p.Steps {
		for _, before := range s.After {
			levels[i] = max(levels[i], levels[before])
		}
		if s.When == Failed {
			levels[i]++
		}
	}
	return levels
}

func (f *Flow) hasFailure(step int) bool { return f.Status.Steps[step].Failed > 0 }

func (f *Flow) isBusy(step int) bool {
	p := f.Status.Steps[step]
	return p.StartedAt != 0 && p.state() == Running || p.Rerun != nil || p.Withdraw > 0
}

// mustWait returns, for each step, whether it is an unfinished undo step that must not run now: its work
// runs again, or has succeeded meanwhile. retried names the work that is about to run again.
func (f *Flow) mustWait(retried func(step int) bool) []bool {
	all := f.undoes(func(i int) bool { return retried(i) || f.isBusy(i) })
	undo, caused := f.undoSteps(), f.undoes(f.hasFailure)
	for i, p := range f.Status.Steps {
		needless := undo[i] && p.Outdated && !caused[i]
		all[i] = (all[i] || needless) && p.StartedAt != 0 && p.Completed < p.Jobs
	}
	return all
}

// DeferredByRetry returns, for each step, whether a retry of the flow would defer it.
func (f *Flow) DeferredByRetry() []bool { return f.mustWait(f.hasFailure) }

// deferStep takes back the start of a step.
func (f *Flow) deferStep(step int) {
	p := &f.Status.Steps[step]
	p.Deferred, p.AwaitsScan, p.Withdraw = true, true, p.Sent
	p.StartedAt, p.Sent = 0, 0
	p.Outdated = p.Completed > p.Skipped
}

// deferredStates returns the states that deferred steps have because of their work, and "" where the
// usual rules decide.
func (f *Flow) deferredStates() []State {
	states := make([]State, len(f.Status.Steps))
	if !slices.ContainsFunc(f.Status.Steps, func(p Progress) bool { return p.Deferred }) {
		return states
	}
	busy, caused := f.undoes(f.isBusy), f.undoes(f.hasFailure)
	for i, p := range f.Status.Steps {
		switch {
		case !p.Deferred:
		case p.Withdraw > 0, p.AwaitsScan, busy[i]:
			states[i] = Blocked
		case !caused[i]:
			states[i] = Skipped
		}
	}
	return states
}

// IsWithdrawing reports whether jobs of an undo step must still leave their queue. The failed jobs of
// the flow do not run again until then.
func (f *Flow) IsWithdrawing() bool {
	for i, p := range f.Status.Steps {
		if p.Withdraw > 0 || p.Rerun != nil && p.Rerun.Old > 0 && f.undoSteps()[i] {
			return true
		}
	}
	return false
}

// Withdrawn records what a queue says of a job of a deferred step. It returns false if the job is still
// open there. An active job may complete, and then never runs again.
func (f *Flow) Withdrawn(j Job, found Found, d *Decisions) bool {
	step := &f.Status.Steps[j.Number.Step()]
	switch {
	case found.State == Open:
		if f.Cancelling {
			d.Cancel = append(d.Cancel, j)
		}
		return false
	case found.State == Completed || j.Skipped():
		f.Decide(j, found, d)
		step.Outdated = step.Completed > step.Skipped
	case !j.IsDeferred():
		f.uncount(&j)
		j.Error, j.Round = deferredMark, deferredRound
		d.Writes = append(d.Writes, Write{Defer, j})
	}
	return true
}

// IncludeDeferred makes the deletion of a flow also remove the jobs of its deferred steps.
func (f *Flow) IncludeDeferred() {
	for i := range f.Status.Steps {
		if p := &f.Status.Steps[i]; p.Deferred {
			p.Deferred, p.Sent = false, p.Jobs
		}
	}
}

// Route is the way in which a dead job of a flow is retried.
type Route int

// The routes.
const (
	Revive    Route = iota // it waits in its queue again
	DeferStep              // it belongs to an undo step that must wait for its work
	RetryFlow              // it is work whose failed undo is open again. Only the sweeper can stop that first
)

// Routes returns the route for the dead jobs of each step.
func (f *Flow) Routes() []Route {
	routes := make([]Route, len(f.Plan.Steps))
	undo, waits := f.undoSteps(), f.mustWait(f.wasRevived)
	for i, p := range f.Status.Steps {
		if waits[i] || p.Deferred {
			routes[i] = DeferStep
		}
		if !undo[i] || !f.runsAgain(i) {
			continue
		}
		for work := range i {
			if routes[work] == Revive && f.undoes(func(step int) bool { return step == work })[i] {
				routes[work] = RetryFlow
			}
		}
	}
	return routes
}

// runsAgain reports that a job of a step has failed, and may be open in its queue all the same: it was
// revived, or it waits behind the dead job of another step.
func (f *Flow) runsAgain(step int) bool {
	p, at := f.Status.Steps[step], f.requests.revived[step]
	if p.Deferred {
		return p.Withdraw > 0 && at > f.requests.deferred[step]
	}
	return p.isOnlyHeld() || at != 0 && at >= p.StartedAt && (f.isBusy(step) || f.wasRevived(step))
}

// wasRevived reports that a dead job of a step was revived, although the step still counts as failed.
// No scan has seen the job yet, or it waits behind the dead job of another step.
func (f *Flow) wasRevived(step int) bool {
	p, at := f.Status.Steps[step], f.requests.revived[step]
	return at != 0 && p.Failed > 0 && (f.Scan.Required && at >= p.ChangedAt || p.isOnlyHeld())
}

func (p Progress) isOnlyHeld() bool { return p.Failed > 0 && p.Held == p.Failed }
