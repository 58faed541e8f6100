package flowrules

import (
	"fmt"
	"slices"
	"strconv"
)

// This file decides what happens to one job of a flow. The record says what the flow last knew of the job
// (Job), and the queue says what has become of the job (Found). Decide compares the two.
//
// For example, the record lists a job as unfinished. If the queue reports the job as completed, the record
// stores the result, and the step counts one more completed job. If the queue does not contain the job, because
// the job is new or an enqueue was lost, the job is enqueued. So the first enqueue and the repair use the same
// rule.

// Number identifies a job within its flow. The upper bits contain the index of the step, and the lower bits the
// index of the job within the step, so numbers sort by step and then by job.
type Number int

const indexBits = 20 // enough for MaxJobs

// NumberOf returns the number of the job with the given index in a step.
func NumberOf(step, index int) Number { return Number(step<<indexBits | index) }

func (n Number) Step() int      { return int(n) >> indexBits }
func (n Number) Index() int     { return int(n) & (1<<indexBits - 1) }
func (n Number) String() string { return strconv.Itoa(int(n)) }

// Job is a job as the record of its flow stores it.
type Job struct {
	Number    Number
	Hash      string // replaces the index in the id of a job that was added, or that a rerun has renewed
	Completed bool
	Data      string // the payload, or the result once the job has completed
	Error     string // "" unless the job has failed; holds.go and undo.go also store marks here
	Round     int64  // the round in which the job has failed; each retry of the flow begins a new round
}

// Name returns the last part of the job's id: "<step>:<index>" or "<step>:<hash>". An added job is named by a
// hash, because it can get another index if a failover makes the flow record the addition a second time.
func (j *Job) Name() string {
	if j.Hash != "" {
		return strconv.Itoa(j.Number.Step()) + ":" + j.Hash
	}
	return strconv.Itoa(j.Number.Step()) + ":" + strconv.Itoa(j.Number.Index())
}

// StateOf returns the state of a job according to the record. A job that failed in an earlier round counts as
// unfinished, so a retry of the flow only has to begin a new round, and need not rewrite each failed job.
func (f *Flow) StateOf(j *Job) State {
	switch {
	case j.Completed:
		return Completed
	case j.Error != "" && j.Round == f.Round:
		return Failed
	}
	return Open
}

// WasCancelled is the error of a job that was cancelled, alone or with its flow. Such a job counts as failed.
const WasCancelled = "the job was cancelled"

// Found is the state of a job as its queue reports it.
type Found struct {
	State  State // Open, Completed or Failed; "" if the job is missing
	Result string
	Error  string
	Fence  string // the fence (a unique number) of the attempt that has added the jobs
	Added  []Added

	Behind      string // the id of this flow's dead job behind which the job waits in a strict group
	HeadRemoved bool   // the job waits behind a dead job that has been removed
}

// Added is a job that the handler of another job has added to the flow.
type Added struct{ Step, Payload string }

// Verb names a change of a job in the record. flowsave.lua uses the same letters.
type Verb string

// The changes of a job.
const (
	Add      Verb = "A"
	Complete Verb = "C"
	Fail     Verb = "F"
	Reopen   Verb = "O"
	Skip     Verb = "S"
)

// Write is one change to the record, with the job that it applies to.
type Write struct {
	Verb Verb
	Job
}

// Decisions collects what one pass has decided: the changes to the record, and the jobs to enqueue, cancel or
// remove in their queues. The writes must be saved before any queue is changed, because only a successful save
// proves that the decisions were based on the current record.
type Decisions struct {
	Writes                  []Write
	Enqueue, Cancel, Remove []Job
}

// Decide brings the record and the queue into agreement on one job of a started step. It updates the counts of
// the step, and appends the necessary changes to d:
//
//   - If the job has completed or failed in its queue, the record stores the result or the error.
//   - If the job is unfinished in its queue, the record drops a failure or a mark that no longer applies.
//   - If the job is missing, it is enqueued. A job that has failed in this round stays failed instead.
//   - If a user has skipped the job, it counts as completed without a result.
//
// A recorded completion is never changed, because later steps may already have used the result.
func (f *Flow) Decide(j Job, found Found, d *Decisions) {
	was, step := f.StateOf(&j), &f.Status.Steps[j.Number.Step()]
	if was == Completed {
		return
	}
	if found.State == Completed {
		if why := f.checkAdded(j.Number.Step(), found.Added); why != "" {
			found = Found{State: Failed, Error: why}
			d.Remove = append(d.Remove, j) // otherwise a retry would find the job completed, and not run it
		}
	}
	wasBehind := was == Failed && j.WasHeld()
	found = f.hold(found, wasBehind)
	isBehind := found.Behind != ""

	// A skip has no effect if the job was revived meanwhile, and so is unfinished, completed or behind a dead job.
	skips := j.Skipped() && !f.Cancelling && found.State != Open && found.State != Completed && !isBehind

	// A recorded failure needs no new write, unless the job has begun or ceased to wait behind a dead job, or
	// waits behind a different one. The error of a waiting job contains the id of the dead job.
	behindAnother := wasBehind && found.Error != j.Error
	sameFailure := found.State == Failed && wasBehind == isBehind && !behindAnother
	nothingNew := found.State == "" || sameFailure
	if was == Failed && !skips && nothingNew {
		return
	}
	f.uncount(&j)
	switch {
	case skips:
		step.Completed, step.Skipped = step.Completed+1, step.Skipped+1
		j.Completed, j.Data = true, ""
		d.Writes = append(d.Writes, Write{Skip, j})
	case found.State == Open:
		if was == Failed || j.Skipped() || j.IsDeferred() {
			d.Writes = append(d.Writes, Write{Reopen, j})
		}
		if f.Cancelling || found.HeadRemoved {
			d.Cancel = append(d.Cancel, j)
		}
	case found.State == Completed:
		step.Completed++
		j.Completed, j.Data = true, found.Result
		d.Writes = append(d.Writes, Write{Complete, j})
		f.add(&j, found, d)
	case found.State == Failed:
		step.Failed++
		if isBehind {
			step.Held++
		}
		if found.Error == WasCancelled {
			step.Cancelled++
		}
		j.Error, j.Round = found.Error, f.Round
		d.Writes = append(d.Writes, Write{Fail, j})
	default: // the job is missing
		if j.IsDeferred() {
			d.Writes = append(d.Writes, Write{Reopen, j})
		}
		d.Enqueue = append(d.Enqueue, j)
	}
}

// uncount subtracts a failed job from the counts of its step, so that the job is not counted twice when the
// caller records its new state. It does nothing for a job that does not count as failed.
func (f *Flow) uncount(j *Job) {
	if f.StateOf(j) != Failed {
		return
	}
	step := &f.Status.Steps[j.Number.Step()]
	step.Failed--
	if j.WasHeld() {
		step.Held = max(step.Held-1, 0) // a record of release 1.4 lacks this count
	}
	if j.Error == WasCancelled {
		step.Cancelled = max(step.Cancelled-1, 0) // a record of release 1.9 lacks this count
	}
}

// checkAdded returns why the flow must reject the jobs that a job of the step from has added, or "". The jobs
// must go to steps that the step lists in AddsTo, and the flow must stay within its limits.
func (f *Flow) checkAdded(from int, added []Added) string {
	if len(added) == 0 {
		return ""
	}
	jobs, bytes := len(added), f.Bytes
	for _, step := range f.Status.Steps {
		jobs += step.Jobs
	}
	for _, one := range added {
		bytes += len(one.Payload)
		if !slices.Contains(f.Plan.Steps[from].AddsTo, f.Find(one.Step)) {
			return fmt.Sprintf("it added a job to step %q, which is not in its adds_to", one.Step)
		}
	}
	if jobs > MaxJobs || bytes > MaxBytes {
		return fmt.Sprintf("with the jobs that it added, the flow would have over %d jobs or %d MiB of payloads", MaxJobs, MaxBytes>>20)
	}
	return ""
}

// add appends the jobs that the completed job adder has added to their steps.
//
// The hash in the id of an added job is computed from the adder, the attempt of the adder and the position in
// the list. If the same completion is recorded again after a failover, the jobs therefore get the same ids, and
// do not run twice. The jobs of another attempt, whose payloads may differ, get other ids.
func (f *Flow) add(adder *Job, found Found, d *Decisions) {
	if len(found.Added) == 0 {
		return
	}
	prefix := f.prefixFor(adder.Number.Step())
	for position, one := range found.Added {
		to := f.Find(one.Step)
		job := Job{Number: NumberOf(to, f.Status.Steps[to].Jobs), Hash: prefix + hashOf("%s %s %d", adder.Name(), found.Fence, position), Data: one.Payload}
		d.Writes = append(d.Writes, Write{Add, job})
		f.Status.Steps[to].Jobs++
		f.Bytes += len(one.Payload)
	}
}
