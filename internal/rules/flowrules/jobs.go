package flowrules

import (
	"fmt"
	"slices"
	"strconv"
)

// Number names a job within its flow, and sorts by step and index.
type Number int

const indexBits = 20 // enough for MaxJobs

// NumberOf returns the number of a job.
func NumberOf(step, index int) Number { return Number(step<<indexBits | index) }

func (n Number) Step() int      { return int(n) >> indexBits }
func (n Number) Index() int     { return int(n) & (1<<indexBits - 1) }
func (n Number) String() string { return strconv.Itoa(int(n)) }

// Job is a job as the record of its flow has it.
type Job struct {
	Number    Number
	Hash      string // of an added job, or of one that runs again
	Completed bool
	Data      string // the payload, or the result once it has completed
	Error     string // "" unless it has failed
	Round     int64  // in which it has failed
}

// Name is the end of the job's id. An added job has a hash, since its index can differ after a failover.
func (j *Job) Name() string {
	if j.Hash != "" {
		return strconv.Itoa(j.Number.Step()) + ":" + j.Hash
	}
	return strconv.Itoa(j.Number.Step()) + ":" + strconv.Itoa(j.Number.Index())
}

// StateOf returns the state of a job. A failure of an earlier round counts as open.
func (f *Flow) StateOf(j *Job) State {
	switch {
	case j.Completed:
		return Completed
	case j.Error != "" && j.Round == f.Round:
		return Failed
	}
	return Open
}

// Found is what a queue says of a job.
type Found struct {
	State  State // Open, Completed or Failed; "" if the job is missing
	Result string
	Error  string
	Fence  string // of the attempt that has added the jobs
	Added  []Added

	Behind      string // the dead job of this flow for which an open job waits
	HeadRemoved bool   // it waits for one that was removed
}

// Added is a job that another job has added.
type Added struct{ Step, Payload string }

// Verb is a change of a job in the record. flowsave.lua has the same letters.
type Verb string

// The changes of a job.
const (
	Add      Verb = "A"
	Complete Verb = "C"
	Fail     Verb = "F"
	Reopen   Verb = "O"
	Skip     Verb = "S"
)

// Write is a job with its change.
type Write struct {
	Verb Verb
	Job
}

// Decisions are those of one pass. The writes must be saved before any queue is changed.
type Decisions struct {
	Writes                  []Write
	Enqueue, Cancel, Remove []Job
}

// Decide compares a job of a started step with its queue, and updates the counts.
func (f *Flow) Decide(j Job, found Found, d *Decisions) {
	was, step := f.StateOf(&j), &f.Status.Steps[j.Number.Step()]
	if was == Completed {
		return
	}
	if found.State == Completed {
		if why := f.checkAdded(j.Number.Step(), found.Added); why != "" {
			found = Found{State: Failed, Error: why}
			d.Remove = append(d.Remove, j) // so that a retry runs it again
		}
	}
	held := was == Failed && j.WasHeld()
	found = f.hold(found, held)
	skips := j.Skipped() && !f.Cancelling && found.State != Open && found.State != Completed && found.Behind == ""
	same := held == (found.Behind != "") && (!held || found.Error == j.Error) // another dead job may hold it now
	if was == Failed && !skips && (found.State == "" || found.State == Failed && same) {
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
		if step.Failed++; found.Behind != "" {
			step.Held++
		}
		j.Error, j.Round = found.Error, f.Round
		d.Writes = append(d.Writes, Write{Fail, j})
	default:
		if j.IsDeferred() {
			d.Writes = append(d.Writes, Write{Reopen, j})
		}
		d.Enqueue = append(d.Enqueue, j)
	}
}

// uncount takes a failed job out of the counts of its step, before it is counted anew.
func (f *Flow) uncount(j *Job) {
	if f.StateOf(j) != Failed {
		return
	}
	step := &f.Status.Steps[j.Number.Step()]
	step.Failed--
	if j.WasHeld() {
		step.Held = max(step.Held-1, 0) // a record of release 1.4 lacks this count
	}
}

// checkAdded says why the flow cannot take the jobs that a job of a step has added, or returns "".
func (f *Flow) checkAdded(from int, added []Added) string {
	if len(added) == 0 {
		return ""
	}
	jobs, bytes := len(added), f.Bytes
	for _, step := range f.Status.Steps {
		jobs += step.Jobs
	}
	for _, one := range added {
		if bytes += len(one.Payload); !slices.Contains(f.Plan.Steps[from].AddsTo, f.Find(one.Step)) {
			return fmt.Sprintf("it added a job to step %q, which is not in its adds_to", one.Step)
		}
	}
	if jobs > MaxJobs || bytes > MaxBytes {
		return fmt.Sprintf("with the jobs that it added, the flow would have over %d jobs or %d MiB of payloads", MaxJobs, MaxBytes>>20)
	}
	return ""
}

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
