package flows

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file lets callers wait for the end of a flow. All callers that use the same client share one loop, which
// reads only the states of their flows.
//
// Example: 100 requests wait for 100 flows. The loop reads the 100 states in one round trip, about twice a second.
// When a flow has ended, only the request that waits for this flow reads the whole record.

// The pause between two reads of a flow's state is a twentieth of the time waited so far, within these limits. So
// the end of a short flow is noticed quickly, and a long wait costs few commands.
const (
	shortestPoll = 5 * time.Millisecond
	longestPoll  = 500 * time.Millisecond
)

// Wait waits until the flow has ended or ctx ends, and keeps waiting through outages of Redis.
func (f *Flow) Wait(ctx context.Context) error {
	for began := time.Now(); f.State == Running; {
		w := &waiter{uid: f.record.UID, began: began, woken: make(chan struct{})}
		if !w.await(ctx, f.record.store) {
			return store.WrapError("wait for flow "+f.ID, &store.EndedError{Why: store.EndOf(ctx)})
		}
		if err := f.Refresh(ctx); err != nil && ctx.Err() == nil && !isOutage(err) {
			return err
		}
	}
	return nil
}

func isOutage(err error) bool {
	return errors.Is(err, jobdata.ErrUnreachable) || errors.Is(err, jobdata.ErrBusy)
}

// waiter is one caller of Wait.
type waiter struct {
	uid    string
	began  time.Time
	woken  chan struct{} // closed if the flow is not running any more, or its state cannot be read
	readAt time.Time     // when the state must be read next
}

// pause returns the time from now until the next read of the waiter's flow.
func (w *waiter) pause(now time.Time) time.Duration {
	return min(max(now.Sub(w.began)/20, shortestPoll), longestPoll)
}

// poller is the loop that the waiters of one client share. It runs only while it has waiters.
type poller struct {
	store   *store.Store
	waiters map[*waiter]bool
	joined  chan struct{} // one slot: a new waiter may need an earlier read
	stop    context.CancelFunc
}

var (
	pollersMu sync.Mutex // guards pollers, their waiters, and the field readAt of these waiters
	pollers   = map[*store.Store]*poller{}
)

// await blocks until the loop wakes the waiter. It returns false if ctx ends first.
func (w *waiter) await(ctx context.Context, s *store.Store) bool {
	defer w.join(s).leave(w)
	select {
	case <-ctx.Done():
	case <-w.woken:
	}
	return ctx.Err() == nil
}

// join adds the waiter to the loop of a client, and starts that loop for the first waiter.
func (w *waiter) join(s *store.Store) *poller {
	pollersMu.Lock()
	defer pollersMu.Unlock()
	p := pollers[s]
	if p == nil {
		ctx, stop := context.WithCancel(context.Background())
		p = &poller{store: s, waiters: map[*waiter]bool{}, joined: make(chan struct{}, 1), stop: stop}
		pollers[s] = p
		go p.run(ctx)
	}
	w.readAt = time.Now().Add(w.pause(time.Now()))
	p.waiters[w] = true
	notify(p.joined)
	return p
}

// leave removes a waiter, and stops the loop after the last one.
func (p *poller) leave(w *waiter) {
	pollersMu.Lock()
	defer pollersMu.Unlock()
	delete(p.waiters, w)
	if len(p.waiters) == 0 {
		delete(pollers, p.store)
		p.stop()
	}
}

// run reads states until ctx ends. However many waiters there are, it pauses for shortestPoll after each round.
func (p *poller) run(ctx context.Context) {
	for sleep(ctx, shortestPoll, nil) {
		due, next := p.takeDue(time.Now())
		p.read(ctx, due)
		sleep(ctx, time.Until(next)-shortestPoll, p.joined)
	}
}

// takeDue returns the waiters whose flows must be read now, and the time of the next round. A waiter is also taken
// if half of its pause is over, so that waiters which began at different times come to share their round trips.
func (p *poller) takeDue(now time.Time) (due []*waiter, next time.Time) {
	pollersMu.Lock()
	defer pollersMu.Unlock()
	next = now.Add(longestPoll)
	for w := range p.waiters {
		if isClosed(w.woken) {
			continue
		}
		if pause := w.pause(now); w.readAt.Sub(now) <= pause/2 {
			due = append(due, w)
			w.readAt = now.Add(pause)
		}
		if w.readAt.Before(next) {
			next = w.readAt
		}
	}
	return due, next
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// read reads the states of some waiters' flows in one round trip, and wakes the waiters that must read their
// record. That includes a flow that is gone, and an error that will not go away: the waiter then reports it.
func (p *poller) read(ctx context.Context, due []*waiter) {
	limited, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	pipe, states := p.store.Pipeline(), map[string]*redis.StringCmd{}
	for _, w := range due {
		if states[w.uid] == nil {
			states[w.uid] = pipe.HGet(limited, p.store.Keys.Flow(w.uid, "record"), "state")
		}
	}
	store.SendPipeline(limited, pipe)
	for _, w := range due {
		state, err := states[w.uid].Result()
		mustTryAgain := err != nil && (limited.Err() != nil || isOutage(store.WrapError("read flow", err)))
		if State(state) != Running && !mustTryAgain {
			close(w.woken)
		}
	}
}
