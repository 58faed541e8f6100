// Package flowrules decides what a flow does next. It does no I/O and reads no clock: package flows
// gives it the record of a flow and what the queues say of its jobs, and carries out its decisions.
package flowrules

import (
	"math"
	"time"
)

// State is that of a flow, a step or a job.
type State string

// A flow is running, completed, failed or cancelled. A step is blocked, running, completed, failed
// or skipped. A job is open, completed or failed.
const (
	Running   State = "running"
	Completed State = "completed"
	Failed    State = "failed"
	Cancelled State = "cancelled"
	Blocked   State = "blocked"
	Skipped   State = "skipped"
	Open      State = "open"

	Ended   State = "ended"   // only as Step.When: completed, failed or skipped
	Ready   State = "ready"   // a step that starts now
	Removed State = "removed" // a flow that is hidden until it is deleted
)

// Limits of a flow.
const (
	MaxSteps = 200
	MaxJobs  = 1_000_000 + MaxSteps // a batch of a million fits beside the other steps
	MaxBytes = 256 << 20            // of all payloads

	DefaultRetention = time.Hour
	MinRetention     = 10 * time.Minute // longer than Redis accepts a late call
	FailedRetention  = 7 * 24 * time.Hour
)

// Plan is the part of a flow that never changes.
type Plan struct {
	ID        string `json:"id"`
	StartedAt int64  `json:"started"` // all times are ms, by the clock of the Redis that has the flows
	Retention int64  `json:"retention"`
	Steps     []Step `json:"steps"`
}

// Step is the definition of a step. It names other steps by their places in the plan.
type Step struct {
	Name   string `json:"name"`
	Kind   string `json:"kind"`
	Queue  string `json:"queue"`
	Terms  string `json:"terms"`           // the options of its jobs, as enqueue.lua takes them
	After  []int  `json:"after,omitempty"` // includes Inputs
	Inputs []int  `json:"inputs,omitempty"`
	AddsTo []int  `json:"adds_to,omitempty"`
	When   State  `json:"when"`
	Batch  bool   `json:"batch,omitempty"`
}

// Find returns the place of a step, or -1.
func (p *Plan) Find(name string) int {
	for i := range p.Steps {
		if p.Steps[i].Name == name {
			return i
		}
	}
	return -1
}

// Status is the part of a flow that the sweeper writes.
type Status struct {
	Steps      []Progress `json:"progress"`
	Bytes      int        `json:"bytes"`           // of all payloads
	Round      int64      `json:"round,omitempty"` // the time of the last retry
	Mark       string     `json:"mark,omitempty"`  // of the last request of a client that it includes
	FinishedAt int64      `json:"finished,omitempty"`
	Scan       Scan       `json:"scan"`
	Sleep      Sleep      `json:"sleep,omitzero"`
	Missing    int        `json:"missing,omitempty"` // while Redis is full: at least so many taken jobs are in no queue
	Stop       Stop       `json:"stop,omitzero"`
	Closed     bool       `json:"closed,omitempty"` // it was removed, and all its jobs have ended
}

// Progress counts the jobs of a step.
type Progress struct {
	StartedAt int64 `json:"t,omitempty"`  // 0: it has not started
	ChangedAt int64 `json:"at,omitempty"` // when a pass has last recorded a change of one of its jobs
	Jobs      int   `json:"n,omitempty"`
	Sent      int   `json:"s,omitempty"` // a pass has taken the jobs below this index; if one is missing, a scan finds it
	Completed int   `json:"c,omitempty"`
	Failed    int   `json:"f,omitempty"` // in this round
	Held      int   `json:"h,omitempty"` // those of Failed that wait behind a dead job
	Skipped   int   `json:"k,omitempty"` // those of Completed that a user has given up

	Outdated bool   `json:"outdated,omitempty"`
	Kept     int    `json:"kept,omitempty"`  // those of Completed whose payloads are kept
	Rerun    *Rerun `json:"rerun,omitempty"` // it is blocked until that is done

	Deferred   bool `json:"deferred,omitempty"`    // a retry has taken back the start of this undo step
	Withdraw   int  `json:"withdraw,omitempty"`    // its jobs below this index may still be open or dead in their queue
	AwaitsScan bool `json:"awaits_scan,omitempty"` // no scan has ended since, and one may find that its work was retried
}

// Flow is the record of a flow.
type Flow struct {
	UID string
	Plan
	Status
	State      State
	Cancelling bool
	Closing    bool       // it was removed as a failed flow, so its dead and held jobs must be ended
	Revision   string     // "" if the flow has not started, or is deleted
	Saved      []Progress // the counts as Redis has them

	requests requests
}

// Note includes the last retry, cancel or check that a client has asked for.
func (f *Flow) Note(mark string, round int64) {
	if mark == f.Mark {
		return
	}
	if round != f.Round {
		for i := range f.Status.Steps {
			f.Status.Steps[i].Failed, f.Status.Steps[i].Held = 0, 0
		}
	}
	f.Mark, f.Round, f.Scan = mark, round, Scan{Pause: firstPause, Required: true}
	if f.State == Running {
		f.FinishedAt = 0
	}
}

// States returns the state of each step.
func (f *Flow) States() []State {
	states := make([]State, len(f.Plan.Steps))
	troubled := make([]bool, len(states)) // the step or one of its ancestors has failed
	deferred := f.deferredStates()
	for i := range states {
		blocked, completed := false, true
		for _, before := range f.Plan.Steps[i].After {
			blocked = blocked || states[before] == Blocked || states[before] == Ready || states[before] == Running
			completed = completed && states[before] == Completed
			troubled[i] = troubled[i] || troubled[before]
		}
		switch when := f.Plan.Steps[i].When; {
		case f.Status.Steps[i].StartedAt != 0:
			states[i] = f.Status.Steps[i].state()
		case f.Status.Steps[i].Rerun != nil:
			states[i] = Blocked
		case f.Cancelling:
			states[i] = Skipped
		case blocked:
			states[i] = Blocked
		case deferred[i] != "":
			states[i] = deferred[i]
		case when == Ended, when == Completed && completed, when == Failed && troubled[i]:
			states[i] = Ready
		default:
			states[i] = Skipped
		}
		troubled[i] = troubled[i] || states[i] == Failed
	}
	return states
}

func (p Progress) state() State {
	switch {
	case p.Completed+p.Failed < p.Jobs:
		return Running
	case p.Failed > 0:
		return Failed
	}
	return Completed
}

// Advance starts the steps that are ready, and sets the state of the flow.
func (f *Flow) Advance(now int64) {
	for i := range f.Status.Steps {
		f.Status.Steps[i].AwaitsScan = f.Status.Steps[i].AwaitsScan && f.Scan.Required
	}
	count := map[State]int{}
	for again := true; again; again = count[Ready] > 0 { // an empty batch completes when it starts
		clear(count)
		for i, state := range f.States() {
			if count[state]++; state == Ready {
				f.Status.Steps[i].StartedAt, f.Status.Steps[i].Deferred = max(now, 1), false
			}
		}
	}
	before := f.State
	switch {
	case count[Running] > 0, f.Scan.Required, f.NextRerun() >= 0, f.IsWithdrawing():
		if before == Failed { // its next scan may be an hour away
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

// ExpiresAt returns when the retention of an ended flow is over. A flow stays while it stops a strict group.
func (f *Flow) ExpiresAt() int64 {
	if f.State == Failed && f.Stop.Groups {
		return math.MaxInt64
	}
	if f.State == Failed || f.State == Completed && f.HasOutdated() {
		return f.FinishedAt + max(f.Retention, FailedRetention.Milliseconds())
	}
	return f.FinishedAt + f.Retention
}

// IsFinal reports that nothing can make the flow run again.
func (f *Flow) IsFinal() bool { return f.State != Running && f.State != Failed }
