package flowrules

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strconv"
)

// A step is outdated if a step before it has run again since its start. That needs a failure: only
// "when: ended" and "when: failed" let a step start before all earlier ones have completed.

// Outdated selects the completed flows that have an outdated step. It is the state of no flow.
const Outdated State = "outdated"

// The changes of a job that a rerun needs.
const (
	Keep   Verb = "K" // store the payload of a job that completes
	Forget Verb = "X" // the job under this id is not open any more, and has no error
)

// KeptAt returns the number under which the payload of a completed job is kept.
func (n Number) KeptAt() Number { return n + NumberOf(256, 0) } // above MaxSteps

// behind returns, for each step, whether a step before it fits.
func (p *Plan) behind(fits func(step int) bool) []bool {
	all := make([]bool, len(p.Steps))
	for i := range p.Steps {
		all[i] = slices.ContainsFunc(p.Steps[i].After, func(before int) bool { return all[before] || fits(before) })
	}
	return all
}

// MarkOutdated follows each change of the counts. before has the counts from before it.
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
		now[i].Outdated = (now[i].Outdated || now[i].StartedAt != 0 && changed[i] && !f.Cancelling) && !f.isGivenUp(i)
	}
}

// isGivenUp reports that a user has skipped all jobs of a step, so that it has nothing to redo. A step
// that gets its jobs from another one may get new ones.
func (f *Flow) isGivenUp(step int) bool {
	p := f.Status.Steps[step]
	return p.Jobs > 0 && p.Skipped == p.Jobs && !slices.ContainsFunc(f.Plan.Steps[:step], func(s Step) bool { return slices.Contains(s.AddsTo, step) })
}

// HasOutdated reports whether a step is outdated.
func (f *Flow) HasOutdated() bool {
	return slices.ContainsFunc(f.Status.Steps, func(p Progress) bool { return p.Outdated })
}

// AfterFailure returns, for each step, whether it is outdated or a retry would make it so.
func (f *Flow) AfterFailure() []bool { return f.outdatedBy(f.hasFailure) }

// AfterRevival returns, for each step, whether it is outdated or the jobs that were just revived make it so.
func (f *Flow) AfterRevival() []bool { return f.outdatedBy(f.wasRevived) }

func (f *Flow) outdatedBy(runsAgain func(step int) bool) []bool {
	all := f.behind(func(i int) bool { return runsAgain(i) || f.Status.Steps[i].Outdated })
	for i, p := range f.Status.Steps {
		all[i] = p.Outdated || all[i] && p.StartedAt != 0 && !f.isGivenUp(i)
	}
	return all
}

// KeepPayloads adds the writes that keep the payloads of jobs which may have to run again. jobs are those
// of the pass, as it has read them.
func (f *Flow) KeepPayloads(jobs []Job, d *Decisions) {
	keeps := f.AfterFailure()
	for i, p := range f.Status.Steps {
		keeps[i] = keeps[i] || p.Deferred || p.Skipped > 0 && f.Plan.mayBeOutdated(i)
	}
	if !slices.Contains(keeps, true) {
		return
	}
	payloads := map[Number]string{}
	for _, j := range jobs {
		payloads[j.Number] = j.Data
	}
	for _, w := range d.Writes {
		if step := w.Number.Step(); keeps[step] && (w.Verb == Complete || w.Verb == Skip) {
			f.Status.Steps[step].Kept++
			d.Writes = append(d.Writes, Write{Keep, Job{Number: w.Number, Data: payloads[w.Number]}})
		}
	}
}

// Rerun is the work that is left before an outdated step can start again. It has two parts, and each
// save of them leaves a valid record.
type Rerun struct {
	Old     int   `json:"old,omitempty"`     // the jobs below this index still have the ids and results of the old run
	Adders  []int `json:"adders,omitempty"`  // the steps that run again, and so add their jobs again
	Read    int   `json:"read,omitempty"`    // the jobs below this index were checked for these adders
	Written int   `json:"written,omitempty"` // so many of them stay
}

// CheckRerun says why the outdated steps cannot run again after a retry, or returns "".
func (f *Flow) CheckRerun() string {
	for i, again := range f.AfterFailure() {
		switch s, p := &f.Plan.Steps[i], f.Status.Steps[i]; {
		case p.Rerun != nil:
			return "step " + s.Name + " is still being prepared for the last such retry"
		case p.Withdraw > 0:
			return "step " + s.Name + " is still being stopped for the last retry"
		case !again:
		case p.Kept != p.Completed:
			return "step " + s.Name + " cannot run again: a sweeper of an older release has not kept its payloads"
		case p.Completed < p.Jobs && !p.Deferred && (s.IsOrdered() || s.Group() != "" && f.Stop.Groups):
			return "step " + s.Name + " has a place in the order of its group: first let its jobs complete, or skip them"
		}
	}
	return ""
}

// StartRerun takes back the starts of the outdated steps. Then they are decided like any other.
func (f *Flow) StartRerun() {
	before := slices.Clone(f.Status.Steps)
	for i, p := range before {
		var rerun Rerun
		for adder := range i + 1 {
			if before[adder].Outdated && slices.Contains(f.Plan.Steps[adder].AddsTo, i) {
				rerun.Adders = append(rerun.Adders, adder)
			}
		}
		if p.Outdated || p.Deferred && rerun.Adders != nil {
			rerun.Old = p.Jobs
		}
		if p.Outdated || rerun.Adders != nil {
			f.Status.Steps[i] = Progress{Jobs: p.Jobs, Rerun: &rerun}
		}
	}
}

// NextRerun returns the step that must be prepared next, or -1. The last comes first, so a step gets no new
// jobs from an adder while it has the old ones.
func (f *Flow) NextRerun() int {
	for i, p := range slices.Backward(f.Status.Steps) {
		if p.Rerun != nil {
			return i
		}
	}
	return -1
}

// Renew makes the last job of the old run open, with its payload and a new id.
func (f *Flow) Renew(old Job, payload string, d *Decisions) {
	j := Job{Number: old.Number, Hash: old.adderPrefix() + hashOf("%s again %d", old.Name(), f.Round), Data: payload}
	d.Writes = append(d.Writes, Write{Forget, old}, Write{Add, j})
	f.Status.Steps[j.Number.Step()].Rerun.Old--
}

// Sift drops the next job of a step if its adder runs again. The others close up.
func (f *Flow) Sift(j Job, d *Decisions) {
	step := j.Number.Step()
	r := f.Status.Steps[step].Rerun
	if r.Read++; slices.ContainsFunc(r.Adders, func(adder int) bool { return j.adderPrefix() == prefixOf(adder) }) {
		f.Bytes -= len(j.Data)
		d.Writes = append(d.Writes, Write{Forget, j})
		return
	}
	if r.Written++; r.Written < r.Read { // only added jobs follow an added one, and they keep their ids
		j.Number = NumberOf(step, r.Written-1)
		d.Writes = append(d.Writes, Write{Add, j})
	}
}

// EndRerun lets a step start if it is prepared.
func (f *Flow) EndRerun(step int) {
	switch p := &f.Status.Steps[step]; {
	case p.Rerun.Old > 0:
	case p.Rerun.Adders == nil:
		p.Rerun = nil
	case p.Rerun.Read == p.Jobs:
		p.Jobs, p.Rerun = p.Rerun.Written, nil
	}
}

const hashLength = 22

func hashOf(format string, args ...any) string {
	sum := sha256.Sum256(fmt.Appendf(nil, format, args...))
	return base64.RawURLEncoding.EncodeToString(sum[:16])
}

func prefixOf(adder int) string { return strconv.Itoa(adder) + "-" }

// adderPrefix returns the start of the hash that names the step which has added the job, or "".
func (j *Job) adderPrefix() string { return j.Hash[:max(len(j.Hash)-hashLength, 0)] }

// prefixFor returns that for the jobs which a step adds. It is "" unless the step can become outdated.
func (p *Plan) prefixFor(adder int) string {
	if p.mayBeOutdated(adder) {
		return prefixOf(adder)
	}
	return ""
}

func (p *Plan) mayBeOutdated(step int) bool {
	passes := func(i int) bool { return p.Steps[i].When != Completed }
	return passes(step) || p.behind(passes)[step]
}
