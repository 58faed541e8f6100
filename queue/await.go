package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"iter"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// MaxResult is the largest result of a job, in bytes.
const MaxResult = store.MaxResult

// AwaitRetention is how long a job with Await and without a Retention is kept.
const AwaitRetention = time.Hour

type (
	// JobProgress says how far an attempt has come.
	//
	// It has:
	//
	//	Percent float64 // 0 to 100
	//	Text    string
	JobProgress = store.Progress

	// End says that a job has ended.
	//
	// It has:
	//
	//	Queue, ID string
	//	State     State     // completed, dead or cancelled
	//	At        time.Time // by Redis's clock
	End = store.End
)

// Await waits for the end of a job in any queue, and returns its result. The result is decoded
// from JSON, unless Out is []byte. A job without a result gives the zero value.
//
// ErrDead and ErrCancelled say how else the job has ended. The other errors are those of Wait.
func Await[Out any](ctx context.Context, c *Client, id string) (out Out, err error) {
	r, err := c.Find(ctx, id)
	if err == nil {
		r, err = c.Wait(ctx, r.Queue, id)
	}
	if err != nil {
		return out, err
	}
	if err = r.failure(); err == nil && len(r.Result) > 0 {
		if err = decode(r.Result, &out); err != nil {
			err = fmt.Errorf("result cannot be decoded: %w%w", err, store.BadInput)
		}
	}
	return out, store.Wrap("await", r.Queue, id, err)
}

// failure returns ErrDead or ErrCancelled for a job that has ended so, and else nil.
func (r *Record) failure() error {
	switch {
	case r.State == Cancelled:
		return ErrCancelled
	case r.State == Dead && len(r.Errors) > 0:
		return fmt.Errorf("%w: %s", ErrDead, ErrorLine(r.Errors[0].Error))
	case r.State == Dead:
		return ErrDead
	}
	return nil
}

// Wait waits until a job is completed, dead or cancelled, and returns it. The job needs
// JobOptions.Await or a Retention. With Await, Redis announces the end at once. Otherwise Wait
// polls, at least every 5 s. Once it has found the job, it waits through outages of Redis.
//
// ErrNoJob: the job was removed, never existed, or has ended and is not kept. If ctx ends, the
// error wraps that of ctx.
func (c *Client) Wait(ctx context.Context, queue, id string) (Record, error) {
	if err := cmp.Or(CheckName("queue", queue), CheckID(id)); err != nil {
		return Record{}, err
	}
	var r Record
	err := c.followPatiently(ctx, c.call.Reach, queue, id, func(queue string) (err error) {
		r, err = c.waitHere(ctx, queue, id)
		return err
	})
	return r, err
}

// followPatiently is Store.Follow for a wait. The search for a job that has moved outlasts an outage.
func (c *Client) followPatiently(ctx context.Context, reach store.Reach, queue, id string, wait func(queue string) error) error {
	missed := wait(queue)
	if !errors.Is(missed, ErrNoJob) {
		return missed
	}
	for {
		if err := c.store.FollowAfter(ctx, reach, missed, queue, id, wait); err == nil || !isOutage(err) {
			return err
		}
		if err := c.sleep(ctx, &listener{queue: queue, id: id}, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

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

// waitForEnd reads a job whenever l is notified, and polls for ends that nobody announces.
func (c *Client) waitForEnd(ctx context.Context, l *listener, announced bool) (Record, error) {
	for began := time.Now(); ; {
		if err := c.sleep(ctx, l, c.pollPause(began, announced)); err != nil {
			return Record{}, err
		}
		places, err := c.store.Places(ctx, l.queue, []string{l.id}) // reads no payload
		if err == nil && (isFinal(places[0].State) || places[0].State == "") {
			var r Record
			if r, err = c.read(ctx, l.queue, l.id); isFinal(r.State) {
				return r, nil
			}
		}
		if err != nil && ctx.Err() == nil && !isOutage(err) {
			return Record{}, store.Wrap("wait", l.queue, l.id, err)
		}
		announced = announced && err == nil // the notification may be used up
	}
}

// pollPause returns the time until a wait reads its job again. announced says that the job's end is.
func (c *Client) pollPause(began time.Time, announced bool) time.Duration {
	if announced && c.ends.failure() == nil {
		return c.ends.poll
	}
	return min(max(time.Since(began)/8, 50*time.Millisecond), c.ends.poll)
}

func isFinal(s State) bool { return s == Completed || s == Dead || s == Cancelled }

// isOutage reports an error of Redis that can pass by itself.
func isOutage(err error) bool {
	kind, _ := store.Explain(err)
	return kind == ErrUnreachable || kind == ErrBusy || kind == ErrReadOnly || kind == ErrFull
}

// sleep waits until l is notified, at most for d.
func (c *Client) sleep(ctx context.Context, l *listener, d time.Duration) error {
	select {
	case <-l.notified:
	case <-time.After(d):
	case <-c.closed:
		return store.Wrap("wait", l.queue, l.id, ErrClosed)
	case <-ctx.Done():
		return store.Wrap("wait", l.queue, l.id, &store.EndedError{Why: store.EndOf(ctx)})
	}
	return nil
}

// Ends yields the jobs of a queue as they end, from the start of the loop on. It continues after
// an outage of Redis. Ends can be lost, for example in a failover; use Wait if you must know.
//
// An error is the last value. It wraps the error of ctx, or ErrRefused if the Redis user may not
// use streams. A loop that falls 20,000 jobs behind gets an error too.
func (c *Client) Ends(ctx context.Context, queue string) iter.Seq2[End, error] {
	return func(yield func(End, error) bool) {
		if err := c.yieldEnds(ctx, queue, yield); err != nil {
			yield(End{}, err)
		}
	}
}

func (c *Client) yieldEnds(ctx context.Context, queue string, yield func(End, error) bool) error {
	if err := CheckName("queue", queue); err != nil {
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
