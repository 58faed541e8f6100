package queue

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A program sometimes needs the outcome of a job that it has enqueued, for example to answer a web request with the
// job's result. Await waits for one job and decodes its result, Client.Wait returns the job's whole record, and
// Client.Ends reports every job of a queue that ends. Package jobstore does the waiting.

// MaxResult is the largest result that a handler can pass to [Job.Result], in bytes: 64 KiB.
const MaxResult = jobdata.MaxResult

// AwaitRetention is how long the state and the result of a job are kept after its end, if the job has
// JobOptions.Await and no Retention: one hour.
const AwaitRetention = jobdata.AwaitRetention

type (
	// JobProgress is the progress that the handler of an active job has reported with [Job.Progress].
	//
	// It has:
	//
	//	Percent float64 // how much of the work is done, from 0 to 100
	//	Text    string  // the handler's status message
	JobProgress = jobdata.Progress

	// End is the notification that a job has ended. [Client.Ends] yields these notifications.
	//
	// It has:
	//
	//	Queue, ID string    // the job's queue and id
	//	State     State     // the final state: completed, dead or cancelled
	//	At        time.Time // when the job ended, by Redis's clock
	End = store.End
)

// Await waits until the job with this id has ended, and returns the result that its handler passed to
// [Job.Result]. It looks for the job in every queue. Enqueue the job with JobOptions.Await or a Retention, so
// that its result is kept.
//
// The result is decoded from JSON, unless Out is []byte. If the job has completed without a result, Await returns
// the zero value.
//
// Await returns ErrDead if the job has failed for good, ErrCancelled if it was cancelled, and ErrBadInput if its
// result cannot be decoded into Out, or if a Python or TypeScript worker could not send the result. The other
// errors are the same as for [Client.Wait].
func Await[Out any](ctx context.Context, c *Client, id string) (out Out, err error) {
	r, err := c.Find(ctx, id)
	if err == nil {
		r, err = c.Wait(ctx, r.Queue, id)
	}
	if err != nil {
		return out, err
	}
	switch err = r.failure(); {
	case err != nil:
	case len(r.Result) > 0:
		if err = jobdata.DecodePayload(r.Result, &out); err != nil {
			err = fmt.Errorf("result cannot be decoded: %w%w", err, jobdata.BadInput)
		}
	case jobdata.WhyNotKept(r.Log) != "":
		err = fmt.Errorf("the job has completed, but its result was not kept: %s%w", jobdata.WhyNotKept(r.Log), jobdata.BadInput)
	}
	return out, store.Wrap("await", r.Queue, id, err)
}

// failure returns ErrDead for a dead job, ErrCancelled for a cancelled job, and nil for any other job.
func (r *Record) failure() error {
	switch {
	case r.State == Cancelled:
		return ErrCancelled
	case r.State == Dead && len(r.Errors) > 0:
		return fmt.Errorf("%w: %s", ErrDead, errorcause.Line(r.Errors[0].Error))
	case r.State == Dead:
		return ErrDead
	}
	return nil
}

// Wait blocks until a job is completed, dead or cancelled, and returns its record. Check Record.State, because a
// dead or cancelled job is not an error here. To get only the decoded result, use [Await].
//
// Enqueue the job with JobOptions.Await or a Retention, so that it is kept after its end. With Await, Redis
// notifies Wait as soon as the job ends. Otherwise Wait polls, at least every 5 seconds. Once Wait has found the
// job, it keeps waiting through outages of Redis.
//
// It returns ErrNoJob if the job never existed, was removed, or has ended and is not kept. If ctx ends first, the
// error wraps the error of ctx.
func (c *Client) Wait(ctx context.Context, queue, id string) (Record, error) {
	if err := cmp.Or(jobdata.CheckName("queue", queue), jobdata.CheckID(id)); err != nil {
		return Record{}, err
	}
	return wholeRecord(c.jobs.Wait(ctx, queue, id))
}

// Ends yields a notification for each job of a queue that becomes completed, dead or cancelled after the loop has
// started. It continues after an outage of Redis. Notifications can be lost, for example in a failover, so use
// [Client.Wait] if you must not miss the end of a job.
//
// An error ends the loop. If ctx ends, the error wraps the error of ctx. The error is ErrRefused if the Redis
// user may not use streams. A loop that falls more than 20,000 jobs behind also gets an error.
func (c *Client) Ends(ctx context.Context, queue string) iter.Seq2[End, error] {
	return func(yield func(End, error) bool) {
		if err := c.jobs.Ends(ctx, queue, yield); err != nil {
			yield(End{}, err)
		}
	}
}
