package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/internal/store"
)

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
	//	Queue, ID string        // the job's queue and id
	//	State     jobdata.State // the final state: completed, dead or cancelled
	//	At        time.Time     // when the job ended, by Redis's clock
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
	var r Record
	err := c.followPatiently(ctx, c.call.Reach, queue, id, func(queue string) (err error) {
		r, err = c.waitHere(ctx, queue, id)
		return err
	})
	return r, err
}

// followPatiently calls wait for a job, and calls it again in the new queue if an operator has moved the job.
// Unlike Store.Follow, it keeps searching for the moved job through an outage of Redis.
func (c *Client) followPatiently(ctx context.Context, reach store.Reach, queue, id string, wait func(queue string) error) error {
	missed := wait(queue)
	if !errors.Is(missed, ErrNoJob) {
		return missed
	}
	for {
		if err := c.store.FollowAfter(ctx, reach, missed, queue, id, wait); err == nil || !store.IsOutage(err) {
			return err
		}
		if err := c.sleep(ctx, &listener{queue: queue, id: id}, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

// waitHere waits for the end of a job in one queue. It returns ErrNoJob if the job leaves that queue.
func (c *Client) waitHere(ctx context.Context, queue, id string) (Record, error) {
	// The listener must come first. Otherwise the job could end unnoticed between both steps.
	l, err := c.listen(ctx, queue, id)
	if err != nil {
		return Record{}, err
	}
	defer c.ends.remove(l)
	r, err := c.read(ctx, queue, id)
	if err == nil && !isFinal(r.State) {
		r, err = c.waitForEnd(ctx, l, r.Await)
	}
	if err == nil && r.State == Completed && r.onlyID() { // a job that an older program has removed looks the same
		return Record{}, store.Wrap("wait", queue, id, errNowhere)
	}
	return r, err
}

// waitForEnd reads the job's state whenever l is notified, until the job has ended or is gone. It also polls,
// because a notification can be lost. announced is true if Redis sends a notification when this job ends.
func (c *Client) waitForEnd(ctx context.Context, l *listener, announced bool) (Record, error) {
	for began := time.Now(); ; {
		if err := c.sleep(ctx, l, c.pollPause(began, announced)); err != nil {
			return Record{}, err
		}
		places, err := c.store.Places(ctx, l.queue, []string{l.id}) // reads no payload
		if err == nil && hasEndedOrIsGone(places[0].State) {
			var r Record
			if r, err = c.read(ctx, l.queue, l.id); isFinal(r.State) {
				return r, nil
			}
		}
		if err != nil && ctx.Err() == nil && !store.IsOutage(err) {
			return Record{}, store.Wrap("wait", l.queue, l.id, err)
		}
		announced = announced && err == nil // the notification may be used up
	}
}

// pollPause returns how long a wait sleeps before it reads its job again. If the job's end is announced and
// notifications arrive, polling is only a fallback, so the pause is the full 5 s. Otherwise the pause is an
// eighth of the time since began, from 50 ms to 5 s, so that the end of a short job is noticed quickly.
func (c *Client) pollPause(began time.Time, announced bool) time.Duration {
	if announced && c.ends.failure() == nil {
		return c.ends.poll
	}
	return min(max(time.Since(began)/8, 50*time.Millisecond), c.ends.poll)
}

func isFinal(s State) bool { return s == Completed || s == Dead || s == Cancelled }

// hasEndedOrIsGone reports whether a wait is over. Store.Places returns "" for a job that is in no state.
func hasEndedOrIsGone(s State) bool { return isFinal(s) || s == "" }

// sleep waits until l is notified, at most for d.
func (c *Client) sleep(ctx context.Context, l *listener, d time.Duration) error {
	select {
	case <-l.notified:
	case <-time.After(d):
	case <-c.sender.Closed():
		return store.Wrap("wait", l.queue, l.id, ErrClosed)
	case <-ctx.Done():
		return store.Wrap("wait", l.queue, l.id, &store.EndedError{Why: store.EndOf(ctx)})
	}
	return nil
}

// Ends yields a notification for each job of a queue that becomes completed, dead or cancelled after the loop has
// started. It continues after an outage of Redis. Notifications can be lost, for example in a failover, so use
// [Client.Wait] if you must not miss the end of a job.
//
// An error ends the loop. If ctx ends, the error wraps the error of ctx. The error is ErrRefused if the Redis
// user may not use streams. A loop that falls more than 20,000 jobs behind also gets an error.
func (c *Client) Ends(ctx context.Context, queue string) iter.Seq2[End, error] {
	return func(yield func(End, error) bool) {
		if err := c.yieldEnds(ctx, queue, yield); err != nil {
			yield(End{}, err)
		}
	}
}

func (c *Client) yieldEnds(ctx context.Context, queue string, yield func(End, error) bool) error {
	if err := jobdata.CheckName("queue", queue); err != nil {
		return err
	}
	if err := c.store.CheckStreams(ctx); err != nil {
		return err
	}
	l, err := c.listen(ctx, queue, "")
	if err != nil {
		return err
	}
	defer c.ends.remove(l)
	defer c.store.Unlisten(context.WithoutCancel(ctx), queue)
	if err := c.store.Listen(ctx, queue); err != nil {
		return err
	}
	for renewed := time.Now(); ; {
		if err := c.sleep(ctx, l, time.Second); err != nil {
			return err
		}
		if time.Since(renewed) >= pollEnds && c.store.Listen(ctx, queue) == nil {
			renewed = time.Now()
		}
		if err := c.ends.failure(); errors.Is(err, ErrRefused) || errors.Is(err, ErrWrongType) || errors.Is(err, ErrClosed) {
			return err
		}
		switch e, behind := c.ends.next(l); {
		case behind:
			return &OpError{Op: "listen", Queue: queue, Err: fmt.Errorf("the reader is more than %d ended jobs behind", maxUnread)}
		case e != nil && !yield(*e, nil):
			return nil
		}
	}
}
