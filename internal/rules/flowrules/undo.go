package flowrules

import "slices"

// This file keeps a retry from running a step together with the step that undoes it.
//
// Suppose that "refund" follows "ship" with "when: failed", and one outage makes both fail. If a retry ran both
// again, the order could be shipped and refunded. So the retry runs "ship" and defers "refund". If "ship" fails
// again, "refund" starts again. Otherwise "refund" is skipped.
//
// An undo step has "when: failed", or needs another undo step to complete. The work of an undo step consists of
// the ancestors of the step with "when: failed".
//
// To defer a step means to take back its start, and to cancel its jobs in their queue ("withdraw" them). The
// step's completed jobs stay completed. The other jobs keep their ids and saved values, so that they can
// resume.

// Defer records that a job of a deferred step has left its queue. The job counts as unfinished.
const Defer Verb = "W"

// The record marks a deferred job by storing a failure with this error and round. No flow has the round -1, so
// StateOf counts the job as unfinished.
const (
	deferredMark  = " deferred"
	deferredRound = -1
)

// IsDeferred reports whether the job was cancelled in its queue only because its step was deferred. The job
// runs if the step starts again.
func (j *Job) IsDeferred() bool { return j.Error == deferredMark }

// undoes returns, for each step, whether the step is an undo step and fits is true for a step of its work. For
// example, undoes(f.hasFailure) selects the undo steps whose work has a failed job.
func (p *Plan) undoes(fits func(step int) bool) []bool {
	all := p.behind(fits)
	for i, s := range p.Steps {
		if s.When != Failed {
			all[i] = s.When == Completed && slices.ContainsFunc(s.After, func(before int) bool { return all[before] })
		}
	}
	return all
}

// undoSteps returns, for each step, whether it is an undo step.
func (p *Plan) undoSteps() []bool { return p.undoes(func(int) bool { return true }) }

// Levels returns, for each step, the largest number of steps with "when: failed" on a path to the step,
// including the step itself. "ship" has level 0, "refund" has level 1, and a step that handles a failure of
// "refund" has level 2. A retry of many dead jobs handles the lowest level first, so that it sees that the work
// runs again before it decides about the undo step.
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

// isBusy reports whether the outcome of a step is still to come: the step is running, is being prepared for a
// rerun, or is deferred and still has jobs to withdraw.
func (f *Flow) isBusy(step int) bool {
	p := f.Status.Steps[step]
	isRunning := p.StartedAt != 0 && p.state() == Running
	return isRunning || p.Rerun != nil || p.Withdraw > 0
}

// isStartedAndIncomplete reports whether the step has started, and has a job that is unfinished or has failed.
// Only such a step can be deferred.
func (p Progress) isStartedAndIncomplete() bool { return p.StartedAt != 0 && p.Completed < p.Jobs }

// mustWait returns, for each step, whether it is a started undo step whose remaining jobs must not run now.
// Either its work runs again, and may still succeed, or its work has run again and no longer has a failed job.
// retried selects the steps that are about to run again, although their counts do not show that yet.
func (f *Flow) mustWait(retried func(step int) bool) []bool {
	all := f.undoes(func(i int) bool { return retried(i) || f.isBusy(i) })
	isUndo, workHasFailed := f.undoSteps(), f.undoes(f.hasFailure)
	for i, p := range f.Status.Steps {
		workRunsAgain := all[i]
		workHasRecovered := isUndo[i] && p.Outdated && !workHasFailed[i]
		mustNotRun := workRunsAgain || workHasRecovered
		all[i] = mustNotRun && p.isStartedAndIncomplete()
	}
	return all
}

// DeferredByRetry returns, for each step, whether a retry of the whole flow would defer the step.
func (f *Flow) DeferredByRetry() []bool { return f.mustWait(f.hasFailure) }

// deferStep takes back the start of an undo step, and notes that all of its enqueued jobs must be withdrawn. If
// some of its jobs have already completed, the step is marked as outdated, to tell the user that a part of the
// work was undone.
func (f *Flow) deferStep(step int) {
	p := &f.Status.Steps[step]
	p.Deferred, p.AwaitsScan = true, true
	p.Withdraw = p.Sent
	p.StartedAt, p.Sent = 0, 0
	p.Outdated = p.Completed > p.Skipped
}

// deferredStates returns the states that deferred steps have because of their work. A deferred step is Blocked
// until its jobs are withdrawn, the required scan has ended, and its work has ended. It is then Skipped if the
// work has no failed job. In all other cases the state is "", and the usual rules of States decide.
func (f *Flow) deferredStates() []State {
	states := make([]State, len(f.Status.Steps))
	if !slices.ContainsFunc(f.Status.Steps, func(p Progress) bool { return p.Deferred }) {
		return states
	}
	workIsBusy, workHasFailed := f.undoes(f.isBusy), f.undoes(f.hasFailure)
	for i, p := range f.Status.Steps {
		switch {
		case !p.Deferred:
		case p.Withdraw > 0, p.AwaitsScan, workIsBusy[i]:
			states[i] = Blocked
		case !workHasFailed[i]:
			states[i] = Skipped
		}
	}
	return states
}

// IsWithdrawing reports whether jobs of an undo step must still leave their queue, because the step was
// deferred or is being prepared for a rerun. The sweeper does not run the flow's failed jobs again until then,
// so that the work never runs while a job of its undo step is active.
func (f *Flow) IsWithdrawing() bool {
	for i, p := range f.Status.Steps {
		if p.Withdraw > 0 {
			return true
		}
		hasJobsOfOldRun := p.Rerun != nil && p.Rerun.Old > 0
		if hasJobsOfOldRun && f.undoSteps()[i] {
			return true
		}
	}
	return false
}

// Withdrawn records the outcome of an attempt to withdraw a job of a deferred step. It returns false if the job
// is still unfinished in its queue, usually because it is active, so that a later pass must try again.
//
// An active job is allowed to finish. If it completes, the completion is recorded, and the job never runs
// again. A job that has left its queue without completing is marked as deferred, unless a user has skipped it.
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

// IncludeDeferred is called when a flow is deleted. The deletion removes the jobs below Sent from their queues,
// but deferStep has reset Sent to 0. So IncludeDeferred raises Sent again, or the cancelled jobs of the
// deferred steps would be left behind.
func (f *Flow) IncludeDeferred() {
	for i := range f.Status.Steps {
		if p := &f.Status.Steps[i]; p.Deferred {
			p.Deferred, p.Sent = false, p.Jobs
		}
	}
}

// Route says how a user's retry of a dead job is carried out, if the job belongs to a flow.
type Route int

// The routes.
const (
	Revive    Route = iota // the usual case: the job is revived in its queue
	DeferStep              // the job belongs to an undo step, which is deferred instead of run
	RetryFlow              // the whole flow is retried, so that the sweeper first stops the job's undo step
)

// Routes returns the route for the dead jobs of each step. With "ship" and "refund" both dead:
//
//   - If a user retries only one of them, that job is revived.
//   - If the user retries "ship" and then "refund", the second retry gets DeferStep.
//   - If the user retries "refund", and then "ship" while "refund" is unfinished, the second retry gets
//     RetryFlow, because only the sweeper can stop "refund" before "ship" runs.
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

// runsAgain reports whether a job of the step has failed, but may be unfinished in its queue all the same.
// Either a user has revived the job, or the job only waits behind the dead job of another step, and would start
// as soon as that dead job is out of the way.
func (f *Flow) runsAgain(step int) bool {
	p, revivedAt := f.Status.Steps[step], f.requests.revived[step]
	if p.Deferred { // a revived job is in its queue only until the sweeper has withdrawn it
		return p.Withdraw > 0 && revivedAt > f.requests.deferred[step]
	}
	if p.isOnlyHeld() {
		return true
	}
	revivedSinceStart := revivedAt != 0 && revivedAt >= p.StartedAt
	mayBeUnfinished := f.isBusy(step) || f.wasRevived(step)
	return revivedSinceStart && mayBeUnfinished
}

// wasRevived reports whether a user has revived a dead job of a step that still counts failed jobs. The counts
// hide a revival in two cases: no scan has seen the revived job yet, or the revived job waits behind the dead
// job of another step.
func (f *Flow) wasRevived(step int) bool {
	p, revivedAt := f.Status.Steps[step], f.requests.revived[step]
	notSeenYet := f.Scan.Required && revivedAt >= p.ChangedAt
	countsHideIt := notSeenYet || p.isOnlyHeld()
	return revivedAt != 0 && p.Failed > 0 && countsHideIt
}

// isOnlyHeld reports whether the step has failed jobs, and all of them only wait behind a dead job. That dead
// job must then belong to another step.
func (p Progress) isOnlyHeld() bool { return p.Failed > 0 && p.Held == p.Failed }
