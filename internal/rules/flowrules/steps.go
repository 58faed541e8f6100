// Package flowrules decides what a flow does next. A flow is a graph of steps, and each step is one job or a
// batch of jobs. The package does no I/O and reads no clock: package flows passes in the record of a flow and
// the state of the flow's jobs in their queues, and carries out the decisions.
//
// The comments use these words:
//
//   - The record of a flow is the flow's data in Redis: the plan, the counts of each step, and the jobs.
//   - The sweeper is the leader node, which advances all flows.
//   - A pass is one unit of the sweeper's work on one flow. The sweeper reads the record, asks the queues about
//     some jobs, applies these rules, saves the record, and only then changes the queues.
//   - A scan compares all unfinished jobs of a flow with their queues, one page in each pass (scan.go).
//   - A round is the period from one retry of the flow to the next. The time of the retry identifies the round.
//   - A dead job has failed for good. To revive a dead job is to retry it in its queue.
//   - A job is missing if the record lists the job as unfinished, but its queue does not contain the job.
package flowrules

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// This file defines the record of a flow, and derives the states of the steps and of the flow from the counts
// of jobs. The state of a step is not stored, so a retry changes the states simply by changing the counts.
//
// For example, a flow has a batch "resize" of 3 jobs, followed by "publish" and by "alarm" with "when: failed".
// While only 2 of the jobs have ended, "resize" is Running and the other two steps wait for it. If the third
// job fails, "resize" is Failed, "publish" is Skipped and "alarm" starts. When "alarm" has ended, the flow is
// Failed.

// State is the state of a flow, a step or a job.
type State string

// A flow is running, completed, failed or cancelled. A step is blocked, running, completed, failed
// or skipped. A job is open, completed or failed. Blocked means that a step waits for earlier steps, and Open
// means that a job is unfinished.
const (
	Running   State = "running"
	Completed State = "completed"
	Failed    State = "failed"
	Cancelled State = "cancelled"
	Blocked   State = "blocked"
	Skipped   State = "skipped"
	Open      State = "open"

	Ended   State = "ended"   // only for Step.When: the earlier steps have completed, failed or were skipped
	Ready   State = "ready"   // a step that Advance starts now
	Removed State = "removed" // a flow that is hidden until it is deleted
)

// Limits of a flow.
const (
	MaxSteps = 200
	MaxJobs  = 1_000_000 + MaxSteps // a batch of a million fits beside the other steps
	MaxBytes = 256 << 20            // the total size of all payloads

	DefaultRetention = time.Hour
	MinRetention     = 10 * time.Minute   // Redis accepts an enqueue up to 5 minutes late, and its id must still be taken
	FailedRetention  = 7 * 24 * time.Hour // the least time for which a flow is kept if a user may want to retry it
)

// Never is the time, in ms, of a deletion or a pass that is not planned: the start of the year 9999. The largest
// int64 would not do, because Redis stores the time of a flow's next pass as a floating-point score.
const Never int64 = 253_370_764_800_000

// Plan is the part of a flow that never changes.
type Plan struct {
	ID        string `json:"id"`
	StartedAt int64  `json:"started"` // all times are in ms, by the clock of the Redis that stores the flows
	Retention int64  `json:"retention"`
	Steps     []Step `json:"steps"`

	// ChoseRetention is true if the user has set Retention. Release 1.9 does not store this field.
	ChoseRetention bool `json:"chose_retention,omitempty"`
}

// hasOwnRetention reports whether the user has given the flow a retention. A flow that release 1.9 has started
// cannot say so, and there any value other than the default counts as the user's.
func (p *Plan) hasOwnRetention() bool {
	return p.ChoseRetention || p.Retention != DefaultRetention.Milliseconds()
}

// Step is the definition of a step. After, Inputs and AddsTo refer to other steps by their indexes in
// Plan.Steps. A step can wait only for steps with a lower index, so one loop over the plan visits each step
// after its ancestors.
type Step struct {
	Name   string            `json:"name"`
	Kind   string            `json:"kind"`
	Queue  string            `json:"queue"`
	Terms  jobdata.StepTerms `json:"terms"`           // the options of the step's jobs
	After  []int             `json:"after,omitempty"` // includes Inputs
	Inputs []int             `json:"inputs,omitempty"`
	AddsTo []int             `json:"adds_to,omitempty"`
	When   State             `json:"when"`
	Batch  bool              `json:"batch,omitempty"`
}

// Find returns the index of the step with the given name, or -1.
func (p *Plan) Find(name string) int {
	for i := range p.Steps {
		if p.Steps[i].Name == name {
			return i
		}
	}
	return -1
}

// Status is the part of a flow that changes. Only the sweeper writes it: see record.go.
type Status struct {
	Steps      []Progress `json:"progress"`
	Bytes      int        `json:"bytes"`           // the total size of all payloads
	Round      int64      `json:"round,omitempty"` // the time of the last retry, or 0 before the first retry
	Mark       string     `json:"mark,omitempty"`  // the token of the last client request that Note has applied
	FinishedAt int64      `json:"finished,omitempty"`
	Scan       Scan       `json:"scan"`
	Sleep      Sleep      `json:"sleep,omitzero"`
	Missing    int        `json:"missing,omitempty"` // while Redis is full: at least this many jobs are missing
	Stop       Stop       `json:"stop,omitzero"`
	Closed     bool       `json:"closed,omitempty"` // the flow was removed, and all its jobs have ended
}

// Progress counts the jobs of a step.
type Progress struct {
	StartedAt int64 `json:"t,omitempty"`  // 0 if the step has not started
	ChangedAt int64 `json:"at,omitempty"` // when a pass last recorded a change of one of the step's jobs
	Jobs      int   `json:"n,omitempty"`
	Sent      int   `json:"s,omitempty"` // passes have taken the jobs below this index to enqueue them: see Unsent
	Completed int   `json:"c,omitempty"`
	Failed    int   `json:"f,omitempty"` // counts only the failures of the current round
	Held      int   `json:"h,omitempty"` // how many of the Failed jobs only wait behind a dead job
	Cancelled int   `json:"x,omitempty"` // how many of the Failed jobs were cancelled
	Skipped   int   `json:"k,omitempty"` // how many of the Completed jobs are failed jobs that a user has skipped

	Outdated bool   `json:"outdated,omitempty"`
	Kept     int    `json:"kept,omitempty"`  // for how many of the Completed jobs the record keeps the payload
	Rerun    *Rerun `json:"rerun,omitempty"` // the step cannot start again until this preparation is done

	Deferred   bool `json:"deferred,omitempty"`    // a retry has taken back the start of this undo step: see undo.go
	Withdraw   int  `json:"withdraw,omitempty"`    // the jobs below this index may still be unfinished or dead in their queue
	AwaitsScan bool `json:"awaits_scan,omitempty"` // deferred until a scan ends, which may find the work retried
}

// Flow is the record of a flow.
type Flow struct {
	UID string
	Plan
	Status
	State      State
	Cancelling bool
	Closing    bool       // a failed flow was removed, so its dead jobs and the jobs behind them must be ended
	Revision   string     // "" if the flow has not started, or is deleted
	Saved      []Progress // the counts as Load read them from Redis, before this pass changed them

	requests requests
}

// Note applies the latest request of a client, such as a retry, a cancel or a check after a dead job was
// revived. mark is the token of the request, so that a request is applied only once.
//
// A retry begins a new round, in which the failed jobs count as unfinished again. Each request also begins a
// new scan, and the flow cannot end before that scan has, because the scan carries out the request in the
// queues.
func (f *Flow) Note(mark string, round int64) {
	if mark == f.Mark {
		return
	}
	if round != f.Round {
		for i := range f.Status.Steps {
			step := &f.Status.Steps[i]
			step.Failed, step.Held, step.Cancelled = 0, 0, 0
		}
	}
	f.Mark, f.Round, f.Scan = mark, round, Scan{Pause: firstPause, Required: true}
	if f.State == Running {
		f.FinishedAt = 0
	}
}

// States returns the state of each step, by index. A step that has started gets its state from the counts of
// its jobs. Any other step is Blocked until the steps that it waits for have ended. It is then Ready if its
// condition When is met, and otherwise Skipped.
func (f *Flow) States() []State {
	states := make([]State, len(f.Plan.Steps))
	troubled := make([]bool, len(states)) // the step or one of its ancestors has failed
	deferred := f.deferredStates()
	for i := range states {
		waits, allCompleted := false, true
		for _, before := range f.Plan.Steps[i].After {
			waits = waits || states[before] == Blocked || states[before] == Ready || states[before] == Running
			allCompleted = allCompleted && states[before] == Completed
			troubled[i] = troubled[i] || troubled[before]
		}
		switch when := f.Plan.Steps[i].When; {
		case f.Status.Steps[i].StartedAt != 0:
			states[i] = f.Status.Steps[i].state()
		case f.Status.Steps[i].Rerun != nil:
			states[i] = Blocked
		case f.Cancelling:
			states[i] = Skipped
		case waits:
			states[i] = Blocked
		case deferred[i] != "":
			states[i] = deferred[i]
		case when == Ended, when == Completed && allCompleted, when == Failed && troubled[i]:
			states[i] = Ready
		default:
			states[i] = Skipped
		}
		troubled[i] = troubled[i] || states[i] == Failed
	}
	return states
}

// state returns the state of a step that has started. One failed job makes the step fail, but only after all
// jobs of the step have ended.
func (p Progress) state() State {
	switch {
	case p.Completed+p.Failed < p.Jobs:
		return Running
	case p.Failed > 0:
		return Failed
	}
	return Completed
}

// Advance starts the steps that are ready, and then sets the state of the flow. To start a step only sets its
// StartedAt. The step's jobs then appear in Unsent, from where passes enqueue them.
//
// The flow keeps running while a step runs, and also while a request of a user is not yet carried out: a
// required scan, the preparation of a rerun, or the cancelling of an undo step's jobs.
func (f *Flow) Advance(now int64) {
	for i := range f.Status.Steps {
		f.Status.Steps[i].AwaitsScan = f.Status.Steps[i].AwaitsScan && f.Scan.Required
	}
	count := map[State]int{}
	// Repeat until no step is ready, because an empty batch completes when it starts, and the next step is then ready.
	for again := true; again; again = count[Ready] > 0 {
		clear(count)
		for i, state := range f.States() {
			count[state]++
			if state == Ready {
				f.Status.Steps[i].StartedAt = max(now, 1) // 0 would mean that the step has not started
				f.Status.Steps[i].Deferred = false
			}
		}
	}
	before := f.State
	switch {
	case count[Running] > 0, f.Scan.Required, f.NextRerun() >= 0, f.IsWithdrawing():
		if before == Failed { // a failed flow has no scan planned, or only a late one
			f.ScanSoon(now)
		}
		f.State, f.FinishedAt = Running, 0
		return
	case f.Cancelling:
		f.State = Cancelled
	case count[Failed] > 0:
		f.State = Failed
	default:
		f.State = Completed
	}
	if f.FinishedAt == 0 || f.State != before {
		f.FinishedAt = now
	}
}

// ExpiresAt returns when a flow that has ended is deleted, or Never.
//
// A failed flow contains work that is not done, so it expires only if the user has given it a retention, and not
// while one of its dead jobs blocks a strict group (holds.go). A short retention is usually meant for the flows that
// complete, so a flow that a user may still want to retry stays for at least 7 days.
func (f *Flow) ExpiresAt() int64 {
	waitsForUser := !f.hasOwnRetention() || f.Stop.Groups
	if f.State == Failed && waitsForUser {
		return Never
	}
	completedButOutdated := f.State == Completed && f.HasOutdated()
	if f.State == Failed || completedButOutdated {
		return f.FinishedAt + max(f.Retention, FailedRetention.Milliseconds())
	}
	return f.FinishedAt + f.Retention
}

// IsFinal reports whether the flow needs no more scans, because it is completed, cancelled or removed. A failed
// flow is not final, because one of its dead jobs can be revived in its queue at any time.
func (f *Flow) IsFinal() bool { return f.State != Running && f.State != Failed }
