package jobstore

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A program enqueues a job and then waits for the job's end, or for its next piece of output. Such a wait can last
// for hours, so it must survive an outage of Redis and a move of the job to another queue. The wait sleeps until a
// notification arrives (see ends.go), and then reads the job. It also reads the job at least every 5 seconds,
// because a notification can be lost, and not every job's end is announced.

// Wait returns a job once it has ended, as queue.Client.Wait describes.
func (c *Client) Wait(ctx context.Context, queue, id string) (j *Job, _ error) {
	err := c.followPatiently(ctx, queue, id, func(queue string) (err error) {
		j, err = c.waitHere(ctx, queue, id)
		return err
	})
	return j, err
}

// followPatiently calls wait for a job, and calls it again in the new queue if an operator has moved the job.
// Unlike Client.Follow, it keeps searching for the moved job through an outage of Redis.
func (c *Client) followPatiently(ctx context.Context, queue, id string, wait func(queue string) error) error {
	missed := wait(queue)
	if !errors.Is(missed, jobdata.ErrNoJob) {
		return missed
	}
	for {
		if err := c.FollowAfter(ctx, missed, queue, id, wait); err == nil || !store.IsOutage(err) {
			return err
		}
		if err := c.sleep(ctx, &listener{queue: queue, id: id}, 200*time.Millisecond); err != nil {
			return err
		}
	}
}

// waitHere waits for the end of a job in one queue. It returns ErrNoJob if the job leaves that queue.
func (c *Client) waitHere(ctx context.Context, queue, id string) (*Job, error) {
	// Listen before reading the job. Otherwise the job could end between the two steps, and its notification would
	// be missed.
	l, err := c.listen(ctx, queue, id)
	if err != nil {
		return nil, err
	}
	defer c.ends.remove(l)
	r, err := c.Read(ctx, queue, id)
	if err == nil && !isFinal(r.Place.State) {
		r, err = c.waitForEnd(ctx, l, r.Header.Await)
	}
	// If only the id is left, the job cannot be reported as completed: a job that an older program has removed
	// looks the same.
	if err == nil && r.Place.State == jobdata.Completed && keepsOnlyID(&r.Header) {
		return nil, store.Wrap("wait", queue, id, ErrNowhere)
	}
	return r, err
}

// waitForEnd reads the job's state whenever l is notified, until the job has ended or is gone. It also polls,
// because a notification can be lost. announced is true if Redis sends a notification when this job ends.
func (c *Client) waitForEnd(ctx context.Context, l *listener, announced bool) (*Job, error) {
	for began := time.Now(); ; {
		if err := c.sleep(ctx, l, c.pollPause(began, announced)); err != nil {
			return nil, err
		}
		places, err := c.Places(ctx, l.queue, []string{l.id}) // reads no payload
		if err == nil && hasEndedOrIsGone(places[0].State) {
			var r *Job
			if r, err = c.Read(ctx, l.queue, l.id); err == nil && isFinal(r.Place.State) {
				return r, nil
			}
		}
		if err != nil && ctx.Err() == nil && !store.IsOutage(err) {
			return nil, store.Wrap("wait", l.queue, l.id, err)
		}
		// After a failed read, poll more often, because the job's only notification may already have come.
		announced = announced && err == nil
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

func isFinal(s jobdata.State) bool {
	return s == jobdata.Completed || s == jobdata.Dead || s == jobdata.Cancelled
}

// hasEndedOrIsGone reports whether a wait is over. store.Store.Places returns the state "" for a job that is gone.
func hasEndedOrIsGone(s jobdata.State) bool { return isFinal(s) || s == "" }

// sleep waits until l is notified, at most for d.
func (c *Client) sleep(ctx context.Context, l *listener, d time.Duration) error {
	select {
	case <-l.notified:
	case <-time.After(d):
	case <-c.sender.Closed():
		return store.Wrap("wait", l.queue, l.id, jobdata.ErrClosed)
	case <-ctx.Done():
		return store.Wrap("wait", l.queue, l.id, &store.EndedError{Why: store.EndOf(ctx)})
	}
	return nil
}

// AwaitOutput waits until there is something new for a reader who has read a job's output up to the position at,
// such as more text or the job's end. It follows a job that an operator has moved to another queue.
func (c *Client) AwaitOutput(ctx context.Context, queue, id string, at store.OutputQuery) (out store.OutputText, _ error) {
	err := c.followPatiently(ctx, queue, id, func(queue string) (err error) {
		out, err = c.awaitOutputHere(ctx, queue, id, at)
		return err
	})
	return out, err
}

// awaitOutputHere is AwaitOutput within one queue. It keeps waiting through an outage of Redis, until ctx ends.
func (c *Client) awaitOutputHere(ctx context.Context, queue, id string, at store.OutputQuery) (store.OutputText, error) {
	l := &listener{queue: queue, id: id, notified: make(chan struct{}, 1)}
	for began, isListening := time.Now(), false; ; {
		out, err := c.ReadOutput(ctx, queue, id, at)
		if err == nil && out.IsNews(at) {
			return out, nil
		}
		if err != nil {
			mayRecover := ctx.Err() == nil && store.IsOutage(err)
			if !mayRecover {
				return out, err
			}
		}
		// WatchOutput notices the end of a job only if it has seen the job active. So listen for the end too.
		if err == nil && out.State != jobdata.Active && !isListening {
			if ends, err := c.listen(ctx, queue, id); err == nil {
				defer c.ends.remove(ends)
				l, isListening = ends, true
				continue
			}
		}
		endIsAnnounced := isListening && out.Header.Await
		expectsNotification := out.State == jobdata.Active || endIsAnnounced
		pause := c.pollPause(began, err == nil && expectsNotification)
		stop := c.WatchOutput(queue, id, out, l.notify)
		err = c.sleep(ctx, l, pause)
		stop()
		if err != nil {
			return out, err
		}
	}
}

// keepsOnlyID reports whether a job that has ended is kept only to reserve its id.
func keepsOnlyID(h *jobdata.Header) bool {
	_, isHeaderOnly := h.KeepFor()
	return isHeaderOnly && h.Retention == 0
}
