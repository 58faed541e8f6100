package check

import (
	"cmp"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// A flow is a graph of steps, each with its own jobs. The sweeper enqueues those jobs and records how they ended,
// and faults interrupt it at any point. That must not make a flow hang, count a job twice, or pass incomplete
// results to a later step.
//
// For the rule "flows", the judge of a chaos run works out which jobs each step must have. It uses the graph, and
// the ledgers in which handlers record what they did. It compares the outcome with what Kelpie reports about the
// flow at the end, and with the log of each queue, in which the verb C is a completion. steps.go checks the order
// in which the steps started.

// States of flows, steps and their jobs, and values of FlowStep.When.
const (
	completed = "completed"
	failed    = "failed"
	skipped   = "skipped"
	running   = "running"
)

// inFlow reports whether a job belongs to a flow. The sweeper enqueues and cancels such a job, so no call of a
// client names it.
func (k key) inFlow() bool { return strings.HasPrefix(k.id, history.FlowJobPrefix) }

// flow collects what the history records about one flow.
type flow struct {
	*judge
	start           *call
	retries, cancel []*call // the calls that may have taken effect
	steps           map[string]history.FlowStep
	attempts        map[history.FlowJob][]*run // in the order of their start
	final           history.FlowFinal          // State is "" if the flow does not exist
	forgotten       map[key]bool

	// lossy says that Redis may have lost writes while the flow ran. The flow's jobs may then run twice, and the
	// log may lack their results.
	lossy bool
}

// checkFlows checks each flow against its graph, the ledgers and the log.
func (j *judge) checkFlows() {
	for _, f := range j.readFlows() {
		for _, s := range f.start.Graph.Steps {
			f.checkStart(s)
		}
		switch {
		case j.h.Final == nil:
			j.undecided(flows, "the run did not finish")
		case f.final.State == "" && f.start.phase == history.OK && !f.lossy:
			f.violated(flows, "%s was started, and does not exist at the end", f.start.ID)
		case f.final.State == running:
			f.violated(flows, "%s still runs at the end", f.start.ID)
		case f.final.State != "":
			f.checkEnd()
		}
	}
}

// readFlows returns the flows in the order of their start.
func (j *judge) readFlows() (all []*flow) {
	byID, forgotten := map[string]*flow{}, j.forgottenJobs()
	for _, c := range j.calls.all {
		switch f := byID[c.ID]; {
		case c.Graph != nil:
			f = &flow{judge: j, start: c, forgotten: forgotten, steps: map[string]history.FlowStep{}, attempts: map[history.FlowJob][]*run{}}
			for _, s := range c.Graph.Steps {
				f.steps[s.Name] = s
			}
			all, byID[c.ID] = append(all, f), f
		case f != nil && c.could() && c.Verb == history.RetryFlow:
			f.retries = append(f.retries, c)
		case f != nil && c.could() && c.Verb == history.CancelFlow:
			f.cancel = append(f.cancel, c)
		}
	}
	for _, r := range j.runs.all {
		if c := j.calls.byOp[r.Op]; c != nil && c.Graph != nil && r.Flow != nil {
			f := byID[c.ID]
			f.attempts[r.Flow.FlowJob] = append(f.attempts[r.Flow.FlowJob], r)
		}
	}
	for _, f := range all {
		var end int64 = never
		if j.h.Final != nil {
			f.final = j.h.Final.Flows[f.start.ID]
		}
		if f.final.Finished > 0 {
			end = j.at(history.Step{US: f.final.Finished, T: never - clockSlop}) + clockSlop
		}
		for _, c := range slices.Concat(f.retries, f.cancel) {
			end = max(end, c.ended)
		}
		f.lossy = j.faults.during(f.start.T, end, j.faults.loses) != nil
	}
	return all
}

// checkEnd checks the state, the counts and the jobs of a flow that has ended.
func (f *flow) checkEnd() {
	want := completed
	jobs := f.countedJobs()
	for _, s := range f.start.Graph.Steps {
		f.checkCounts(s, jobs[s.Name])
		f.checkInputs(s)
		f.countChances(s)
		if f.final.Steps[s.Name].Failed > 0 {
			want = failed
		}
	}
	if len(f.cancel) > 0 && (f.final.State == life.Cancelled || f.cancel[0].phase == history.OK && !f.lossy) {
		want = life.Cancelled
		f.events[flowsCancelled]++
	}
	if f.final.State != want {
		f.violated(flows, "%s is %s, and must be %s", f.start.ID, f.final.State, want)
	}
	if f.lossy {
		f.events[flowsInLoss]++
		return
	}
	f.events[flowsEnded]++
	for _, s := range f.start.Graph.Steps {
		f.compareWithLog(s)
	}
}

// counted returns the attempt whose result a step has recorded for a job, or nil.
func (f *flow) counted(job history.FlowJob) *run {
	for _, r := range f.attempts[job] {
		recorded := history.JobFinal{ID: r.ID, State: completed, Result: job.Result(r.Fence)}
		if r.outcome == "ok" && slices.Contains(f.final.Steps[job.Step].List, recorded) {
			return r
		}
	}
	return nil
}

// countedJobs returns the jobs that each step must have: the jobs that it started with, and the jobs that handlers
// added. An added job counts only if the flow recorded the result of the attempt that added it.
func (f *flow) countedJobs() map[string][]history.FlowJob {
	jobs := map[string][]history.FlowJob{}
	var add func(history.FlowJob)
	add = func(job history.FlowJob) {
		jobs[job.Step] = append(jobs[job.Step], job)
		if r := f.counted(job); r != nil {
			f.events[addedJobs] += len(r.Flow.Added)
			for _, added := range r.Flow.Added {
				add(added)
			}
		}
	}
	for _, s := range f.start.Graph.Steps {
		for i := range s.Jobs {
			add(s.Job(i))
		}
	}
	return jobs
}

// checkCounts checks that a step counts each of these jobs once, and that the step's state fits its counts.
func (f *flow) checkCounts(s history.FlowStep, jobs []history.FlowJob) {
	f.checked(flows, len(jobs))
	got, listed, done := f.final.Steps[s.Name], map[string]int{}, 0
	for _, job := range got.List {
		listed[job.State]++
	}
	for _, job := range jobs {
		if f.counted(job) != nil {
			done++
		}
	}
	if got.Jobs != len(jobs) || len(got.List) != len(jobs) || got.Completed != done || listed[completed] != done || got.Failed != listed[failed] {
		f.violated(flows, "%s, step %s counts %d jobs, %d completed and %d failed, and lists %v; by the ledgers it has %d jobs, %d completed",
			f.start.ID, s.Name, got.Jobs, got.Completed, got.Failed, listed, len(jobs), done)
	}
	right := map[string]bool{
		completed: done == len(jobs),
		failed:    got.Failed > 0 && done+got.Failed == len(jobs),
		skipped:   got.Failed == 0 && (done == 0 && !f.due(s) || f.isUndoOfRetry(s, f.isNotDue)),
	}
	if !right[got.State] && f.final.State != life.Cancelled {
		f.violated(flows, "%s, step %s is %s with %d jobs, %d completed and %d failed", f.start.ID, s.Name, got.State, len(jobs), done, got.Failed)
	}
}

// isUndoOfRetry reports whether s is an undo step of a flow that was retried. An undo step has "when: failed", or
// needs the completion of another undo step. The function "fits" must also accept the step with "when: failed".
//
// Such steps need an exception: a retry opens their failed jobs again, but these jobs run only if the work before
// them fails again.
func (f *flow) isUndoOfRetry(s history.FlowStep, fits func(history.FlowStep) bool) bool {
	needsUndo := s.When == completed && slices.ContainsFunc(s.After, func(name string) bool { return f.isUndoOfRetry(f.steps[name], fits) })
	return len(f.retries) > 0 && (s.When == failed && fits(s) || needsUndo)
}

func (f *flow) isNotDue(s history.FlowStep) bool { return !f.due(s) }

// due reports whether the final states of the other steps meet the condition of a step.
func (f *flow) due(s history.FlowStep) bool {
	switch s.When {
	case completed:
		return !slices.ContainsFunc(s.After, func(name string) bool { return f.final.Steps[name].State != completed })
	case failed:
		return f.anyBefore(s, func(before history.FlowStep) bool { return f.final.Steps[before.Name].State == failed })
	}
	return true
}

// checkInputs checks that the jobs of a step read all results of the steps before it, in order. It applies to steps
// that read inputs and have "when: completed".
func (f *flow) checkInputs(s history.FlowStep) {
	for i := range s.Jobs {
		r := f.counted(s.Job(i))
		if r == nil || !s.Inputs || s.When != completed {
			continue
		}
		for _, name := range s.After {
			read := r.Flow.Inputs[name]
			f.events[inputsRead] += len(read)
			same := slices.EqualFunc(read, f.final.Steps[name].List, func(result string, job history.JobFinal) bool { return result == job.Result })
			if len(read) < f.steps[name].Jobs || slices.Contains(read, "") || !same && !f.lossy {
				f.violated(flows, "%s, job %s read %q from step %s, which has %v", f.start.ID, r.Flow.Name, read, name, f.final.Steps[name].List)
			}
		}
	}
}

// compareWithLog checks that each job of a step ended in its queue as the step reports, and ran again only after a
// retry of the flow. It must not be called for a lossy flow.
func (f *flow) compareWithLog(s history.FlowStep) {
	model, listed := f.log.space.Queue(s.Queue), map[string]bool{}
	for _, job := range f.final.Steps[s.Name].List {
		k := key{s.Queue, job.ID}
		listed[job.ID] = true
		completions := 0
		for _, a := range f.log.byJob[k] {
			if a.end != nil && a.end.verb == "C" {
				completions++
			}
		}
		state := "open"
		if completions > 0 {
			state = completed
		} else if model != nil && model.Job(job.ID).Over() || f.forgotten[k] {
			state = failed
		}
		isDeferred := state == failed && job.State == "open" && f.isUndoOfRetry(s, func(undo history.FlowStep) bool { return f.isNotDue(undo) || len(f.cancel) > 0 })
		if state != job.State && !isDeferred || completions > 1 {
			f.violated(flows, "%s has %s as %s, but by the log it is %s, with %d completions", f.start.ID, k, job.State, state, completions)
		}
		redone := f.log.changes[history.Redo][k]
		if f.events[jobsRedone] += redone; redone > len(f.retries) {
			f.violated(flows, "%s was deleted %d times to run again, but %s was retried %d times", k, redone, f.start.ID, len(f.retries))
		}
		if job.State == failed && len(f.cancel) == 0 && slices.ContainsFunc(f.retries, func(c *call) bool { return f.missed(k, c) }) {
			f.violated(flows, "%s was retried, but %s did not run again", f.start.ID, k)
		}
	}
	for _, r := range f.runsOf(s) {
		if !listed[r.ID] || r.Queue != s.Queue {
			f.violated(flows, "%s ran as job %s of %s, which does not list it", r.key(), r.Flow.Name, f.start.ID)
		}
	}
}

// forgottenJobs returns the jobs of flows that Redis has forgotten, as it does 10 minutes after a cancel.
func (j *judge) forgottenJobs() map[key]bool {
	all := map[key]bool{}
	for _, s := range j.h.Steps {
		for _, m := range s.Moves {
			if k := (key{s.Queue, m.ID}); k.inFlow() {
				all[k] = m.What == history.Forget
			}
		}
	}
	return all
}

// missed reports whether a job has not started again after a successful retry of its failed flow. A retry of a flow
// that was still running proves nothing, because it may have come before the job failed.
func (f *flow) missed(k key, retry *call) bool {
	return retry.phase == history.OK && retry.State == failed && !slices.ContainsFunc(f.runs.byJob[k], func(r *run) bool { return r.T > retry.T })
}

// runsOf returns all attempts in a step, by their start.
func (f *flow) runsOf(s history.FlowStep) (all []*run) {
	for job, list := range f.attempts {
		if job.Step == s.Name {
			all = append(all, list...)
		}
	}
	slices.SortFunc(all, func(a, b *run) int { return cmp.Or(cmp.Compare(a.T, b.T), cmp.Compare(a.Fence, b.Fence)) })
	return all
}
