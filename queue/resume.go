package queue

import (
	"cmp"
	"context"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// A long job should not start from the beginning after each failure or deployment. So a handler can save values
// with its job, and a later attempt resumes from these values. A handler can also wait for a signal from another
// program, such as an approval. This file contains Once and Client.Signal. The handler's methods Save, Load and
// WaitFor are in jobmethods.go.

// ErrMove tells a long job to yield: to end its run early and resume from its saved values, on any worker. Save
// returns it after storing the value, and Once returns it before calling its function. Return the error from
// the handler. The job then continues in a new attempt, and the early end does not count against MaxAttempts.
//
// Despite its name, ErrMove has nothing to do with moving a job to another queue.
var ErrMove = jobrun.ErrMove

// Saved contains what a job keeps between its attempts, by name: the values that it has saved and the signals
// that it has received, both as JSON, and the deadlines of its unfinished waits for a signal. If a wait has
// timed out, its signal is null.
//
// It has:
//
//	Values  map[string]json.RawMessage // the values that the handler has saved
//	Signals map[string]json.RawMessage // the signals that the job has received; null if the wait has timed out
//	Waits   map[string]time.Time       // the deadline of each wait that has not ended
//
//	func All() map[string]json.RawMessage
type Saved = jobdata.Saved

// Once calls f and saves the result with the job, under a name. In a later attempt of the job, Once returns the
// saved result and does not call f, so that a retry skips work that is already done. Pass the handler's *Job
// or *Info as job. An attempt can use each name only once. If Once returns an error, return that error
// from the handler, as with Save.
//
// f must still be idempotent, because it runs again if the node crashes after f has returned and before the
// result is saved.
//
// If the attempt is running out of time, Once does not call f. It waits for the calls of Once in other
// goroutines to finish, and returns ErrMove, so that the job resumes in a new attempt. A Once that is nested
// inside f always runs. Pass it the context that f has received, or it may first wait for half of the job's
// timeout.
//
// If the result is too large or cannot be encoded as JSON, Once still returns it, and writes a warning to the
// job's log. If a later attempt reaches this Once, the job fails for good, because the result is missing. So
// let f return nothing, or a key to data that is stored elsewhere.
func Once[T any](ctx context.Context, job jobrun.Attempt, name string, f func(context.Context) (T, error)) (T, error) {
	return jobrun.Once(ctx, job, name, f)
}

// Signal sends v, encoded as JSON, to a job. The job's handler receives the value when it calls WaitFor with
// the same name. If the job is not waiting yet, the signal is stored until it does. A nil v is sent as true,
// and a []byte must already contain JSON. The call is safe to repeat.
//
// The errors are:
//
//   - ErrNoJob: the job has completed, was cancelled or does not exist yet.
//   - ErrExists: the job has already received a different signal with this name, or its wait for the signal has
//     timed out.
//   - ErrTooLarge: the job's signals would exceed 64 KiB in total.
func (c *Client) Signal(ctx context.Context, queue, id, name string, v any) error {
	if err := cmp.Or(jobdata.CheckName("queue", queue), jobdata.CheckID(id)); err != nil {
		return err
	}
	return c.jobs.Follow(ctx, queue, id, func(queue string) error { return c.store.Signal(ctx, queue, id, name, v) })
}
