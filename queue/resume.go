package queue

import (
	"cmp"
	"context"

	"github.com/kelpiehq/kelpie/internal/store"
)

// ErrMove comes from Save after the value was stored, and from Once before it calls its function.
// Return it from the handler: the job then goes on in a new attempt, and spends none.
var ErrMove = store.ErrMove

// Saved has the Values and Signals of a job as JSON, and the deadlines of its open Waits, by name.
// The signal of a wait that has timed out is null.
//
// It has:
//
//	Values  map[string]json.RawMessage
//	Signals map[string]json.RawMessage // null: the wait has timed out
//	Waits   map[string]time.Time       // the deadlines
//
//	func All() map[string]json.RawMessage
type Saved = store.Saved

// Once calls f and saves its result under a name. In a later attempt of the job it returns that
// result, and does not call f. job is the *Job, *Claim or *Info of the handler. Return the error
// from the handler, as with Save.
//
// If time is short, Once returns ErrMove and does not call f. It first waits for the calls in other
// goroutines. A Once inside of f always runs: give it the context of f, or it may wait for half of the
// timeout first. If the result is too large or not JSON, Once returns it with a warning in the job's
// log. A later attempt is then dead at this Once, so return nothing or a key.
//
// If the node dies between f and the save, f runs again. So f must be idempotent all the same.
func Once[T any](ctx context.Context, job store.Attempt, name string, f func(context.Context) (T, error)) (T, error) {
	return store.Once(ctx, job, name, f)
}

// Signal sends v as JSON to a job, whose handler gets it from WaitFor. The job keeps the signal if it
// does not wait yet. nil stands for true, and a []byte must be JSON. It is safe to repeat a call.
//
// ErrNoJob: the job has completed, was cancelled or does not exist yet. ErrExists: it has got another
// signal of this name, or the wait has timed out. ErrTooLarge: its signals are over 64 KiB.
func (c *Client) Signal(ctx context.Context, queue, id, name string, v any) error {
	if err := cmp.Or(CheckName("queue", queue), CheckID(id)); err != nil {
		return err
	}
	return c.store.Follow(ctx, c.call.Reach, queue, id, func(queue string) error { return c.store.Signal(ctx, queue, id, name, v) })
}

// readSaved fills in the values of a job that has not ended, or is dead.
func (c *Client) readSaved(ctx context.Context, r *Record) error {
	if r.State == Completed || r.State == Cancelled {
		return nil
	}
	text, err := c.store.Redis.HGet(ctx, c.store.Keys.Of(r.Queue, "saved"), r.ID).Result()
	if r.Saved = store.ParseSaved(text); r.State == Delayed {
		r.WaitsFor = store.WaitUntil(r.Saved, r.DueAt)
	}
	if store.IsNil(err) {
		return nil
	}
	return store.Wrap("read", r.Queue, r.ID, err)
}
