package flowrules

import (
	"slices"
	"strings"
)

// This file contains the rules for steps whose jobs run in order, and for jobs that a user has skipped.
//
// The jobs of a strict group run one after the other. The first job in line is the head of the group, and a
// dead head blocks the group. Suppose that a step has 5 jobs in such a group, and the second job is dead. The
// last three jobs cannot run, so the step would never end, and a step with "when: failed" would never start.
// The flow therefore counts the three jobs as failed while they wait behind the dead job. Identifiers call them
// "held".
//
//   - If a user retries or skips the dead job, the three jobs count as unfinished again, and run in order.
//   - If a user removes the dead job, the three jobs are cancelled.
//   - The jobs of a step with "when: failed" or "when: ended" in the same group overtake ("pass") the dead job.

// These marks begin the error of a job that waits behind a dead job, and of a skipped job. The error of a
// handler cannot be mistaken for a mark, because it is stored without leading spaces. flowmark.lua sets
// skipMark.
const (
	heldMark = " held "
	skipMark = " skipped "
)

// WasHeld reports whether the job's last failure, before or after the last retry of the flow, was only that the
// job waited behind a dead job.
func (j *Job) WasHeld() bool { return strings.HasPrefix(j.Error, heldMark) }

// Skipped reports whether a user has given up the job. The user only marks the error. The next pass that
// decides about the job counts it as completed.
func (j *Job) Skipped() bool { return strings.HasPrefix(j.Error, skipMark) }

// Why returns the job's error as users see it, without the mark of a skip.
func (j *Job) Why() string { return strings.TrimSpace(strings.TrimPrefix(j.Error, skipMark)) }

// Group returns the group key of the step's jobs, or "".
func (s *Step) Group() string { return s.Terms.Group() }

// IsOrdered reports whether the step's jobs run one after the other, in the order of their group.
func (s *Step) IsOrdered() bool { return s.Terms.IsOrdered() }

// Expires reports whether the step's jobs expire if they do not start in time.
func (s *Step) Expires() bool { return s.Terms.ExpiresMS() != 0 }

// IsDueAt reports whether the step's jobs are due at a fixed time, as opposed to after a delay.
func (s *Step) IsDueAt() bool { return s.Terms.IsDueAt() }

// Passes reports whether the step's jobs may overtake a dead job of another step in their group. That is true
// for a step with "when: failed" or "when: ended", because such a step is meant to run after a failure.
func (s *Step) Passes() bool { return s.When != Completed }

// OpenInGroup returns the started steps that still have jobs to run in the queue and group of the given step.
// Jobs that wait behind a dead job are included, although they count as failed.
//
// mustCancel is true if jobs of these steps must be cancelled when an operator removes the dead job that blocks
// the group. flowlook.lua keeps the group blocked until then, so that none of these jobs starts.
func (f *Flow) OpenInGroup(step int) (open []int, mustCancel bool) {
	given := &f.Plan.Steps[step]
	for i, p := range f.Status.Steps {
		s := &f.Plan.Steps[i]
		hasJobsToRun := p.StartedAt != 0 && p.Completed+p.Failed-p.Held < p.Jobs
		if hasJobsToRun && s.Queue == given.Queue && s.Group() == given.Group() {
			open = append(open, i)
			mustCancel = mustCancel || f.Cancelling || !s.Passes()
		}
	}
	return open, mustCancel
}

// MayHaveOrphans returns the steps for which the sweeper must check whether an orphan is the head of their
// group.
//
// An orphan is a job that is in its queue although its step has not started, because a failover has lost the
// start. An orphan with inputs snoozes until its step starts again, and in an ordered group all later jobs wait
// for the orphan. That can last for ever in two cases: the step is skipped, or the step waits for earlier steps
// whose jobs are themselves behind the orphan.
func (f *Flow) MayHaveOrphans() (steps []int) {
	states := f.States()
	runsInGroup := false // a running step has jobs in some group, so these jobs could be behind an orphan
	for i, state := range states {
		if state == Running && f.Plan.Steps[i].Group() != "" {
			runsInGroup = true
			break
		}
	}
	for i, state := range states {
		mayDeadlock := state == Blocked && runsInGroup
		mayNeverStart := state == Skipped || mayDeadlock
		if s := &f.Plan.Steps[i]; len(s.Inputs) > 0 && s.IsOrdered() && mayNeverStart {
			steps = append(steps, i)
		}
	}
	return steps
}

// MayPass reports whether a job may overtake the dead head of its group now. The jobs of a step overtake one at
// a time and in order: the job with index 2 may overtake when 2 jobs of its step have ended.
//
// After a request of a user, no job overtakes until the required scan has ended, because that scan may revive
// or remove the dead head.
func (f *Flow) MayPass(n Number) bool {
	p := f.Status.Steps[n.Step()]
	isItsTurn := n.Index() <= p.Completed+p.Failed
	return f.Stop.Groups && f.Plan.Steps[n.Step()].Passes() && !f.Cancelling && !f.Scan.Required && isItsTurn
}

// hold translates the state of a job in its queue into the state that the flow counts. A queue reports a job
// behind a dead job as unfinished, and hold turns that into a failure. wasBehind is true if the record already
// counts the job as failed for this reason.
func (f *Flow) hold(found Found, wasBehind bool) Found {
	switch {
	case found.State == "" && wasBehind: // the job was in its queue before, so no enqueue was lost
		return Found{State: Failed, Error: "the job was removed"}
	case f.Cancelling: // the job stays unfinished, so that Decide cancels it
	case f.Scan.Required && !wasBehind: // too early to judge: this scan may still revive the head, or enqueue it
		found.Behind, found.HeadRemoved = "", false
	case found.Behind != "":
		return Found{State: Failed, Error: heldMark + "behind the dead job " + found.Behind, Behind: found.Behind}
	}
	return found
}

// Stop records whether dead jobs of the flow block strict groups. The sweeper learns that only when it asks a
// queue about a job in such a group, so only a complete scan can show that no group is blocked any more.
type Stop struct {
	Groups bool `json:"groups,omitempty"` // a group is blocked, so a failed flow is kept beyond its retention
	Seen   bool `json:"seen,omitempty"`   // a blocked group was seen since the end of the last complete scan
	Rescan bool `json:"rescan,omitempty"` // another scan must begin as soon as the current scan has ended
}

// SawStop records that a queue has reported a group that a dead job of the flow blocks. If the flow did not
// know of a blocked group, or if changed is true, SawStop asks for another scan. That scan visits the other
// jobs of the group, which may now have to count as failed, be cancelled, or overtake the dead job.
func (f *Flow) SawStop(changed bool) {
	f.Stop = Stop{Groups: true, Seen: true, Rescan: f.Stop.Rescan || changed || !f.Stop.Groups}
}

// PlanRescan is called in each pass, after the pass has handled its page of the scan. It clears Stop.Groups if
// a complete scan has seen no blocked group. It also makes the scan that SawStop has asked for due, once no
// scan is under way.
//
// ended is true if the pass has ended a scan. missed is true if the scan could not reach a queue, and so proves
// nothing.
func (f *Flow) PlanRescan(now int64, ended, missed bool) {
	if ended && !missed {
		f.Stop.Groups, f.Stop.Seen = f.Stop.Seen, false
	}
	if !f.Stop.Rescan {
		return
	}
	if f.Cancelling { // the flow must not end before it has freed its groups
		f.Scan.Required = true
	}
	isBetweenScans := f.Scan.Next == 0
	if isBetweenScans && !missed {
		f.Stop.Rescan = false
		f.Scan.At = min(f.Scan.At, now)
	}
}

// InOrder returns the jobs that may be enqueued now without breaking the order of a group. Suppose that the
// enqueue of jobs 0 to 499 of an ordered step was lost. If the next pass enqueued jobs 500 to 999, they would
// run first. So InOrder leaves them out, and a scan later finds all of the jobs missing and enqueues them in
// order.
//
// jobs are the jobs that the pass wants to enqueue. Each of pages lists consecutive unfinished jobs that the
// pass has looked up. stored reports whether a job has reached its queue or has ended. It asks Redis, so
// InOrder calls it at most once for each step on a page.
func (f *Flow) InOrder(jobs []Job, pages [][]Number, stored func(Number) bool) []Job {
	kept := slices.DeleteFunc(slices.Clone(jobs), func(j Job) bool { return f.Plan.Steps[j.Number.Step()].IsOrdered() })
	if len(kept) == len(jobs) {
		return jobs
	}
	wanted, sent := map[Number]Job{}, map[Number]bool{}
	for _, j := range jobs {
		wanted[j.Number] = j
	}
	for _, page := range pages {
		follows := map[int]bool{} // by step: no job before this page is missing
		for _, n := range page {
			j, ok := wanted[n]
			if !ok || !f.Plan.Steps[n.Step()].IsOrdered() {
				continue
			}
			if _, known := follows[n.Step()]; !known {
				follows[n.Step()] = n.Index() == 0 || sent[n-1] || stored(n-1)
			}
			sent[n] = follows[n.Step()]
			if sent[n] {
				kept = append(kept, j)
			}
		}
	}
	return kept
}
