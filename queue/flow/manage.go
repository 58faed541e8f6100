package flow

import (
	"context"
	"iter"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/queue"
)

type (
	// State is that of a flow, a step or a job.
	State = flows.State

	// Info is a flow at one moment.
	//
	// It has:
	//
	//	ID         string
	//	State      State
	//	StartedAt  time.Time // by Redis's clock
	//	FinishedAt time.Time // zero while it runs
	//	Cancelling bool      // it was cancelled, and some jobs have not ended yet
	//	Steps      []StepInfo
	//	Warnings   []string // about its definition, such as a step that is always skipped
	//
	//	func OutdatedSteps() (names []string)
	Info = flows.Info

	// StepInfo is a step at one moment.
	//
	// It has:
	//
	//	Name, Kind, Queue       string
	//	After                   []string // includes Inputs
	//	Inputs, AddsTo          []string
	//	When                    When
	//	Batch                   bool
	//	State                   State
	//	Jobs, Completed, Failed int
	//	Held                    int       // how many of Failed wait behind this flow's dead job in a strict group
	//	Skipped                 int       // failed jobs that a user has skipped: see Flow.Skip
	//	Outdated                bool      // a step before it has run again since its start
	//	WaitsFor                string    // always ""
	//	StartedAt, FinishedAt   time.Time // zero until the step has started, or ended
	StepInfo = flows.StepInfo

	// JobInfo is a job of a flow.
	//
	// It has:
	//
	//	Step   string
	//	Index  int // within the step, from 0
	//	ID     string
	//	State  State  // Open, Completed or Failed
	//	Result []byte // of a completed job
	//	Error  string // of a failed job
	//	// Held means that the job counts as failed because it waits behind a dead job of its flow in a strict group.
	//	Held bool
	//	// Skipped means that a user has skipped the job (State is Failed), or that its whole step is skipped
	//	// (State is Open). A skipped job does not make its step fail.
	//	Skipped bool
	JobInfo = flows.Job
)

// The states. A job has failed if it is dead, cancelled, expired or removed, or held behind a
// dead strict job of its flow.
const (
	Running   = flows.Running   // a flow or step
	Completed = flows.Completed // a flow, step or job
	Failed    = flows.Failed    // a job; or a step or flow that has ended, and in which a job has failed
	Cancelled = flows.Cancelled // a flow
	Blocked   = flows.Blocked   // a step that waits for others
	Skipped   = flows.Skipped   // a step whose When is not met
	Open      = flows.Open      // a job that has not ended
	Ended     = flows.Ended     // only for Step.When
	Outdated  = flows.Outdated  // only for List: a completed flow that has an outdated step
)

// Get returns a flow, or ErrNoFlow.
func Get(ctx context.Context, c *queue.Client, id string) (Info, error) {
	f, err := flows.Get(ctx, c, id)
	if err != nil {
		return Info{}, err
	}
	return f.Info, nil
}

// Wait waits until a flow is completed, failed or cancelled, and returns it. A failed flow is no
// error. Wait continues through outages of Redis. If ctx ends, it returns the last state, and an error
// that wraps that of ctx.
func Wait(ctx context.Context, c *queue.Client, id string) (Info, error) {
	f, err := flows.Get(ctx, c, id)
	if err != nil {
		return Info{}, err
	}
	err = f.Wait(ctx)
	return f.Info, err
}

// List yields the flows in a state, or all flows for "". The newest comes first. An error is the last value.
func List(ctx context.Context, c *queue.Client, state State) iter.Seq2[Info, error] {
	return pages(func(before int64) (infos []Info, next int64, err error) {
		page, next, err := flows.List(ctx, c, state, before, 100)
		for _, f := range page {
			infos = append(infos, f.Info)
		}
		return infos, next, err
	})
}

// Jobs yields the jobs of a step in the order of their indexes. An error is the last value.
func Jobs(ctx context.Context, c *queue.Client, id, step string) iter.Seq2[JobInfo, error] {
	return pages(func(from int) ([]JobInfo, int, error) {
		f, err := flows.Get(ctx, c, id)
		if err != nil {
			return nil, 0, err
		}
		return f.Jobs(ctx, step, false, from)
	})
}

// pages yields the items of all pages. The first page has the cursor 0, and the last one returns 0.
func pages[T any, Cursor int | int64](read func(Cursor) ([]T, Cursor, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		for cursor := Cursor(0); ; {
			page, next, err := read(cursor)
			if err != nil {
				yield(*new(T), err)
				return
			}
			for _, item := range page {
				if !yield(item, nil) {
					return
				}
			}
			if cursor = next; next == 0 {
				return
			}
		}
	}
}

// Retry runs the failed jobs of a running or failed flow again, and decides again about the skipped
// steps. Completed jobs do not run again. A failed step with When(Failed) waits for the work before it,
// and runs only if that fails again. queue.ErrWrongState: the flow has completed or was cancelled, or a
// step with When(Failed) still runs, and could undo the work.
func Retry(ctx context.Context, c *queue.Client, id string) error {
	return change(ctx, c, id, (*flows.Flow).Retry)
}

// Skip gives up the failed jobs of a step, and returns their number. The flow goes on as if they had
// completed, and so do the jobs that were held behind them. queue.ErrWrongState: the step has no
// failed job, or the flow was cancelled. queue.ErrNoJob: there is no such step.
func Skip(ctx context.Context, c *queue.Client, id, step string) (skipped int, err error) {
	err = change(ctx, c, id, func(f *flows.Flow, ctx context.Context) (err error) {
		skipped, err = f.Skip(ctx, step, nil)
		return err
	})
	return skipped, err
}

// SkipJob is Skip for the job with an index.
func SkipJob(ctx context.Context, c *queue.Client, id, step string, index int) error {
	return change(ctx, c, id, func(f *flows.Flow, ctx context.Context) error {
		_, err := f.Skip(ctx, step, &index)
		return err
	})
}

// RetryOutdated is Retry, and also runs the outdated steps again, with new job ids. A step is outdated
// (StepInfo.Outdated) if it has started after a failure, and a retry has taken that failure back. Its
// When is decided again. The flow may have completed. queue.ErrWrongState: there is nothing to run, or
// the error names what prevents it.
func RetryOutdated(ctx context.Context, c *queue.Client, id string) error {
	return change(ctx, c, id, (*flows.Flow).RetryOutdated)
}

// Cancel cancels the jobs of a flow, and starts no more steps. The flow is Cancelled when its jobs
// have ended. queue.ErrWrongState: the flow has completed.
func Cancel(ctx context.Context, c *queue.Client, id string) error {
	return change(ctx, c, id, (*flows.Flow).Cancel)
}

// Remove frees the id of an ended flow and hides the flow at once. Its held jobs are cancelled. It is
// deleted with its jobs 10 minutes later. queue.ErrWrongState: the flow is running.
func Remove(ctx context.Context, c *queue.Client, id string) error {
	return change(ctx, c, id, (*flows.Flow).Remove)
}

func change(ctx context.Context, c *queue.Client, id string, act func(*flows.Flow, context.Context) error) error {
	f, err := flows.Get(ctx, c, id)
	if err != nil {
		return err
	}
	return act(f, ctx)
}
