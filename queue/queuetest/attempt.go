package queuetest

import (
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// attempt is a claim that runs.
type attempt struct {
	claim    *queue.Claim
	deadline time.Time // by the Space's clock
	ctx      context.Context
	cancel   context.CancelCauseFunc
	stop     context.CancelFunc // of the timeout
	bell     chan struct{}      // one slot: somebody did something
}

func (s *Space) begin(ctx context.Context, c *queue.Claim) *attempt {
	a := &attempt{claim: c, deadline: s.Now().Add(c.Timeout), bell: make(chan struct{}, 1)}
	ctx, a.cancel = context.WithCancelCause(ctx)
	a.ctx, a.stop = context.WithTimeoutCause(ctx, c.Timeout, queue.ErrTimeout)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attempts[a] = true
	return a
}

func (s *Space) free(a *attempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.attempts, a)
	a.stop()
	a.cancel(nil)
}

// ring lets all attempts look whether they were cancelled.
func (s *Space) ring() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for a := range s.attempts {
		notify(a.bell)
	}
}

// await waits for the handler, tells it of a cancellation, and decides without
// it if it ignores the end of its context.
func (s *Space) await(ctx context.Context, a *attempt, ended <-chan error) (_ *store.Result, returned, err error) {
	over := a.ctx.Done()
	var late <-chan time.Time
	for {
		select {
		case returned := <-ended:
			return a.claim.Judge(nodeName, context.Cause(a.ctx), returned), returned, nil
		case <-over:
			over = nil
			late = time.After(store.Overrun)
		case <-late:
			late = nil
			if left := a.claim.JudgeOverrun(nodeName, context.Cause(a.ctx)); left != nil {
				return left, left.Err, nil
			}
		case <-a.bell:
			x, err := s.exchange(ctx, a.claim.Queue, store.Fetch{})
			if err != nil {
				return nil, nil, err
			}
			if slices.Contains(x.Cancel, a.claim.ID) {
				a.cancel(queue.ErrCancelled)
			}
		}
	}
}
