package flowrules

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
)

// This file finds the outdated steps of a flow, and prepares them to run again.
//
// Suppose that 3 of 100 images fail, and the step "bill", with "when: ended", charges for 97. A user then
// retries the 3 images. "bill" does not run again by itself, so it is outdated: a step before it has run again
// since "bill" started. That can happen only after a failure, because only "when: ended" and "when: failed" let
// a step start before all earlier steps have completed.
//
// A user can ask for a rerun of the outdated steps (kelpie flows retry --outdated). For that, the record keeps
// the payloads of their completed jobs (KeepPayloads). The rerun takes back the start of each outdated step
// (StartRerun), gives its jobs new ids (Renew), and drops the jobs that its handlers had added (Sift).

// Outdated is a filter for lists of flows, which selects the completed flows that have an outdated step. No
// flow has this state.
const Outdated State = "outdated"

// The changes of a job that a rerun needs.
const (
	Keep   Verb = "K" // store the payload of a job that completes
	Forget Verb = "X" // take the job's id off the list of unfinished jobs, and delete its error
)

// KeptAt returns the number under which the record keeps the payload of a completed job. The payload needs a
// second entry, because the result replaces the payload in the job's own entry. No job has the returned number,
// because its step is 256 or more, which is above MaxSteps.
func (n Number) KeptAt() Number { return n + NumberOf(256, 0) }

// behind returns, for each step, whether fits is true for one of the step's ancestors. The ancestors are the
// steps that a step waits for, directly or through other steps.
func (p *Plan) behind(fits func(step int) bool) []bool {
	all := make([]bool, len(p.Steps))
	for i := range p.Steps {
		all[i] = slices.ContainsFunc(p.Steps[i].After, func(before int) bool { return all[before] || fits(before) })
	}
	return all
}

// MarkOutdated marks each started step as outdated if one of its ancestors has run again. Call it after each
// change of the counts, with the counts from before the change.
//
// All ancestors had ended when the step started. So an ancestor has run again if it is unfinished now, or has
// gained a completed job. A skipped job does not count, because it brings no new result. A step after an
// outdated step is outdated too.
func (f *Flow) MarkOutdated(before []Progress) {
	if !slices.ContainsFunc(f.Plan.Steps, func(s Step) bool { return s.When != Completed }) {
		return
	}
	states, now := f.States(), f.Status.Steps
	changed := f.behind(func(i int) bool {
		ended := states[i] == Completed || states[i] == Failed || states[i] == Skipped
		return !ended || now[i].Outdated || now[i].Completed-now[i].Skipped > before[i].Completed-before[i].Skipped
	})
	for i := range now {
		becomesOutdated := now[i].StartedAt != 0 && changed[i] && !f.Cancelling
		isOutdated := now[i].Outdated || becomesOutdated
		now[i].Outdated = isOutdated && !f.isGivenUp(i)
	}
}

// isGivenUp reports whether a user has skipped all jobs of a step. Such a step is never outdated, because it
// has nothing to redo. The exception is a step to which an earlier step adds jobs, because it may get new jobs.
func (f *Flow) isGivenUp(step int) bool {
	p := f.Status.Steps[step]
	return p.Jobs > 0 && p.Skipped == p.Jobs && !slices.ContainsFunc(f.Plan.Steps[:step], func(s Step) bool { return slices.Contains(s.AddsTo, step) })
}

// HasOutdated reports whether any step is outdated.
func (f *Flow) HasOutdated() bool {
	return slices.ContainsFunc(f.Status.Steps, func(p Progress) bool { return p.Outdated })
}

// AfterFailure returns, for each step, whether the step is outdated, or would become outdated if the flow's
// failed jobs were retried.
func (f *Flow) AfterFailure() []bool { return f.outdatedBy(f.hasFailure) }

// AfterRevival returns, for each step, whether the step is outdated, or becomes outdated because a user has
// just revived dead jobs. The counts do not show such a revival until a scan has seen the jobs.
func (f *Flow) AfterRevival() []bool { return f.outdatedBy(f.wasRevived) }

// outdatedBy returns, for each step, whether the step is outdated already, or would be outdated if the steps
// that runsAgain selects ran again.
func (f *Flow) outdatedBy(runsAgain func(step int) bool) []bool {
	all := f.behind(func(i int) bool { return runsAgain(i) || f.Status.Steps[i].Outdated })
	for i, p := range f.Status.Steps {
		wouldBeOutdated := all[i] && p.StartedAt != 0 && !f.isGivenUp(i)
		all[i] = p.Outdated || wouldBeOutdated
	}
	return all
}

// KeepPayloads adds a write that keeps the payload of each job that completes or is skipped in this pass, if
// the job's step may have to run again. Normally the result of a job replaces its payload in the record, but a
// rerun needs the payload. jobs are the jobs of the pass as it read them, which still contain their payloads.
func (f *Flow) KeepPayloads(jobs []Job, d *Decisions) {
	keeps := f.AfterFailure()
	for i, p := range f.Status.Steps {
		// AfterFailure leaves out a step that was given up. It also leaves out a deferred step, which does not
		// count as started because a retry has taken back its start (undo.go).
		hasSkippedJobs := p.Skipped > 0 && f.Plan.mayBeOutdated(i)
		keeps[i] = keeps[i] || p.Deferred || hasSkippedJobs
	}
	if !slices.Contains(keeps, true) {
		return
	}
	payloads := map[Number]string{}
	for _, j := range jobs {
		payloads[j.Number] = j.Data
	}
	for _, w := range d.Writes {
		dropsPayload := w.Verb == Complete || w.Verb == Skip
		if step := w.Number.Step(); keeps[step] && dropsPayload {
			f.Status.Steps[step].Kept++
			d.Writes = append(d.Writes, Write{Keep, Job{Number: w.Number, Data: payloads[w.Number]}})
		}
	}
}

// Rerun records how far a step is prepared to start again. The preparation has two parts: Renew gives the old
// jobs new ids, and then Sift drops the jobs that will be added again. A large step needs many passes for that,
// so the record is valid after each of them, and another sweeper can go on from there.
type Rerun struct {
	Old     int   `json:"old,omitempty"`     // the jobs below this index still have the ids and results of the old run
	Adders  []int `json:"adders,omitempty"`  // the outdated steps that add jobs to this step, and will add them again
	Read    int   `json:"read,omitempty"`    // Sift has checked the jobs below this index
	Written int   `json:"written,omitempty"` // how many of the checked jobs stay in the step
}

// CheckRerun returns why a rerun must be refused now, or "". A rerun is refused while an earlier retry is still
// being carried out, if a payload that the rerun needs was not kept, or if the rerun would take jobs that have
// not completed out of the order of their group.
func (f *Flow) CheckRerun() string {
	for i, again := range f.AfterFailure() {
		s, p := &f.Plan.Steps[i], f.Status.Steps[i]
		hasJobsInQueue := p.Completed < p.Jobs && !p.Deferred // the jobs of a deferred step have left their group
		groupMayBeBlocked := s.Group() != "" && f.Stop.Groups
		orderMatters := s.IsOrdered() || groupMayBeBlocked
		switch {
		case p.Rerun != nil:
			return "step " + s.Name + " is still being prepared for the last such retry"
		case p.Withdraw > 0:
			return "step " + s.Name + " is still being stopped for the last retry"
		case !again: // the rerun does not include this step
		case p.Kept != p.Completed:
			return "step " + s.Name + " cannot run again: a sweeper of an older release has not kept its payloads"
		case hasJobsInQueue && orderMatters:
			return "step " + s.Name + " has a place in the order of its group: first let its jobs complete, or skip them"
		}
	}
	return ""
}

// StartRerun takes back the start of each outdated step, and plans the step's preparation. It does the same for
// a step to which an outdated step has added jobs, because those jobs must be dropped. When a step is prepared,
// States decides about it like about any step that has not started, so the step may also be skipped.
func (f *Flow) StartRerun() {
	before := slices.Clone(f.Status.Steps)
	for i, p := range before {
		var rerun Rerun
		for adder := range i + 1 {
			if before[adder].Outdated && slices.Contains(f.Plan.Steps[adder].AddsTo, i) {
				rerun.Adders = append(rerun.Adders, adder)
			}
		}
		// The jobs of a deferred step have been in their queue, so their ids are used, as in an outdated step.
		isDeferredWithAdders := p.Deferred && rerun.Adders != nil
		if p.Outdated || isDeferredWithAdders {
			rerun.Old = p.Jobs
		}
		if p.Outdated || rerun.Adders != nil {
			f.Status.Steps[i] = Progress{Jobs: p.Jobs, Rerun: &rerun}
		}
	}
}

// NextRerun returns the step that must be prepared next, or -1 if there is none. The last step comes first, so
// that a step has dropped its old added jobs before the step that adds jobs to it can start again.
func (f *Flow) NextRerun() int {
	for i, p := range slices.Backward(f.Status.Steps) {
		if p.Rerun != nil {
			return i
		}
	}
	return -1
}

// Renew replaces a job of the old run by an unfinished job with the same number and payload. The job gets a new
// id, because the old id may still be taken in the queue. Call Renew from the last job of the step to the
// first, because Rerun.Old counts down.
func (f *Flow) Renew(old Job, payload string, d *Decisions) {
	j := Job{Number: old.Number, Hash: old.adderPrefix() + hashOf("%s again %d", old.Name(), f.Round), Data: payload}
	d.Writes = append(d.Writes, Write{Forget, old}, Write{Add, j})
	f.Status.Steps[j.Number.Step()].Rerun.Old--
}

// Sift checks the next job of a step that is being prepared. It drops the job if the step that added the job
// runs again, because that step will add its jobs anew. A job that stays gets the next free index, so that the
// indexes have no gaps.
func (f *Flow) Sift(j Job, d *Decisions) {
	step := j.Number.Step()
	r := f.Status.Steps[step].Rerun
	r.Read++
	if slices.ContainsFunc(r.Adders, func(adder int) bool { return j.adderPrefix() == prefixOf(adder) }) {
		f.Bytes -= len(j.Data)
		d.Writes = append(d.Writes, Write{Forget, j})
		return
	}
	r.Written++
	if r.Written < r.Read {
		// A new index does not change the job's id: all jobs after a dropped job are added jobs, whose ids
		// contain a hash and no index.
		j.Number = NumberOf(step, r.Written-1)
		d.Writes = append(d.Writes, Write{Add, j})
	}
}

// EndRerun ends the preparation of a step if both of its parts are done, so that the step can start again.
func (f *Flow) EndRerun(step int) {
	switch p := &f.Status.Steps[step]; {
	case p.Rerun.Old > 0: // Renew has jobs left
	case p.Rerun.Adders == nil: // there is nothing to sift
		p.Rerun = nil
	case p.Rerun.Read == p.Jobs:
		p.Jobs, p.Rerun = p.Rerun.Written, nil
	}
}

// hashLength is the length of a result of hashOf: 16 bytes in base64.
const hashLength = 22

// hashOf returns a hash of the formatted text, for use in the id of a job.
func hashOf(format string, args ...any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, format, args...))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

// prefixOf returns the text that begins Job.Hash in the jobs that a step has added, such as "3-" for step 3.
func prefixOf(adder int) string { return strconv.Itoa(adder) + "-" }

// adderPrefix returns the start of the job's hash that names the step that added the job, or "": see prefixFor.
func (j *Job) adderPrefix() string { return j.Hash[:max(len(j.Hash)-hashLength, 0)] }

// prefixFor returns the prefix for the hashes of the jobs that a step adds. Sift needs the prefix to find these
// jobs in a rerun, so a step that can never be outdated gets "".
func (p *Plan) prefixFor(adder int) string {
	if p.mayBeOutdated(adder) {
		return prefixOf(adder)
	}
	return ""
}

// mayBeOutdated reports whether a step can ever be outdated. For that, the step or one of its ancestors must
// have "when: failed" or "when: ended".
func (p *Plan) mayBeOutdated(step int) bool {
	passes := func(i int) bool { return p.Steps[i].When != Completed }
	return passes(step) || p.behind(passes)[step]
}
