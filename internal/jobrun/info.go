package jobrun

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Info is the view that a user's code has of a running job, while the Claim around it is for the node. Its fields
// are copied from the job's header and history when the job is claimed. Further methods of Info are in output.go
// (progress, log and result), outputwriter.go (text output) and resume.go (saved values and signals).

// Info describes a job and its current attempt. Handlers and middleware receive it.
type Info struct {
	ID, Kind, Queue string // the job's id, its type (which selects the handler), and its queue
	// Attempt is the number of this attempt, starting at 1. A run that does not count against MaxAttempts, such
	// as a run that snoozes, does not raise the number.
	Attempt int
	// MaxAttempts is how many attempts the job gets. If the last attempt fails, the job is dead (failed for good).
	MaxAttempts int
	// Fence is a fencing token: a number that rises each time a job of the queue is handed to a worker. Store it
	// with your side effects, so that you can reject a late write from an earlier run of the job.
	Fence      int64
	Priority   int           // 0 to 9; a higher priority runs first
	EnqueuedAt time.Time     // when the job was enqueued
	DueAt      time.Time     // when the job first became due; equals EnqueuedAt if the job had no delay
	Timeout    time.Duration // how long this attempt may run
	Payload    []byte        // the job's input, exactly as it was enqueued
	Group      string        // the job's group key, such as a tenant, or ""
	Order      jobdata.Order // how the job is ordered within its group, or "" if it is not ordered
	Meta       jobdata.Meta  // the key-value metadata that the job was enqueued with
	Flow, Step string        // the id of the job's flow and the name of its step, or "" outside a flow

	backoff jobdata.Backoff     // see Backoff
	clock   *store.ClockReading // the last reading of Redis's clock; nil in tests of handlers
	claim   *Claim              // collects the attempt's output; nil in an Info that a test has made
}

// Now returns the current time by Redis's clock, so the time is right even if the local clock is wrong. Now does
// no I/O: it adds the elapsed time to the time in Redis's last reply. In a test of a handler, Now returns the
// local time.
func (i *Info) Now() time.Time {
	if i.clock == nil {
		return time.Now().UTC()
	}
	return i.clock.Now()
}

// Backoff returns the job's retry backoff, which sets the delay between its attempts. It returns the zero value
// if the job uses the default backoff.
func (i *Info) Backoff() jobdata.Backoff { return i.backoff }

// HoldGroup pauses this job's group: once this attempt has ended, no job of the group starts for the duration d,
// which is capped at 24 hours. Use it when an external service answers "too many requests". If a group is held
// several times, the hold that ends last applies.
//
// HoldGroup does not affect the outcome of this attempt, which still depends on what the handler returns. It does
// nothing if the job has no group.
func (i *Info) HoldGroup(d time.Duration) {
	if d > 0 && i.claim != nil && i.claim.header.Group != "" {
		i.change(func(o *output) { o.hold = max(o.hold, min(d, jobdata.MaxHold)) })
	}
}

// HoldOf returns the longest pause that the handler of c has requested with HoldGroup, or 0.
func HoldOf(c *Claim) (d time.Duration) {
	if c.output.Load() != nil {
		c.change(func(o *output) { d = o.hold })
	}
	return d
}

// SetClock gives the claim the store's last reading of Redis's clock, from which Now computes the time.
func (c *Claim) SetClock(of *store.Store) { c.clock = of.ClockOf(c.Queue).Last() }

// Detached returns a copy of the claim's Info without the clock and the output (result, progress and log),
// because these belong to the goroutine of the handler.
func (c *Claim) Detached() Info {
	return Info{
		ID: c.ID, Kind: c.Kind, Queue: c.Queue, Attempt: c.Attempt, MaxAttempts: c.MaxAttempts, Fence: c.Fence, Priority: c.Priority,
		EnqueuedAt: c.EnqueuedAt, DueAt: c.DueAt, Timeout: c.Timeout, Payload: c.Payload, Group: c.Group, Order: c.Order, backoff: c.backoff,
		Flow: c.Flow, Step: c.Step, Meta: c.Meta,
	}
}
