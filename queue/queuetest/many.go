package queuetest

import (
	"context"
	"errors"
	"math"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/kelpiehq/kelpie/internal/features/many"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// OnMany is like On, but for a batch handler as node.HandleMany takes it. Drain passes up to size due jobs of one
// queue to each call of h, and does not wait for more jobs. Each job gets a call of its own with Overlap, in the
// second runs of Twice, and if the kind is defined with MaxAttempts 1.
func OnMany[In any](kind queue.Kind[In], size int, h func(context.Context, []*queue.Job[In]) error) Handled {
	newHandler := func(o many.Options) (jobrun.Handler, func()) {
		o.Wait, o.Values = math.MaxInt64, context.Background
		handler := many.New(kind, h, o)
		return handler.Handle, handler.Flush
	}
	alone, _ := newHandler(many.Options{Size: func(*jobrun.Claim) int { return 1 }})
	return Handled{kind: kind.Name(), handler: alone, defined: definitionOf(kind.Options()), size: size, newHandler: newHandler}
}

// claimMore returns the claim "first" and the due jobs that can share its call.
func (s *Space) claimMore(ctx context.Context, first *jobrun.Claim, k Handled) ([]*jobrun.Claim, error) {
	claims := []*jobrun.Claim{first}
	for len(claims) < k.size {
		c, err := s.claim(ctx, first.Queue, map[string]Handled{k.kind: k}, true)
		if c == nil {
			return claims, err
		}
		claims = append(claims, c)
	}
	return claims, nil
}

// runMany runs the claim "first" and other due jobs of its kind in one call. It starts their attempts one by one,
// and waits until each has joined the batch, so that no timer decides which jobs share the call.
func (s *Space) runMany(t testing.TB, ctx context.Context, first *jobrun.Claim, k Handled) ([]Outcome, error) {
	claims, err := s.claimMore(ctx, first, k)
	for i := 1; err == nil && i < len(claims); i++ { // the first has its options already
		err = s.define(ctx, claims[i], k)
	}
	if err != nil {
		return nil, err
	}
	var size atomic.Int64
	size.Store(math.MaxInt32)
	joined := make(chan struct{}, 1)
	h, flush := k.newHandler(many.Options{Size: func(*jobrun.Claim) int { return int(size.Load()) }, Joined: func() { notify(joined) }})
	outcomes, errs := make([]*Outcome, len(claims)), make([]error, len(claims))
	var running sync.WaitGroup
	for i, c := range claims {
		ended := make(chan struct{})
		running.Go(func() {
			defer close(ended)
			outcomes[i], errs[i] = s.run(t, ctx, c, nil, jobrun.Chain(h, s.middleware), false)
		})
		select {
		case <-joined:
		case <-ended: // it ran alone, or never came to the handler
		}
	}
	size.Store(1)
	flush()
	running.Wait()
	if err := errors.Join(errs...); err != nil {
		return nil, err
	}
	return listOf(t, outcomes...), nil
}

// listOf returns the outcomes as a slice. If a handler has called t.Fatal or t.Skip, that ended only the
// handler's goroutine, so listOf ends the test.
func listOf(t testing.TB, outcomes ...*Outcome) (all []Outcome) {
	for _, o := range outcomes {
		if p, ok := errors.AsType[*queue.PanicError](o.Err); ok && p.Stack == nil && t.Failed() {
			t.FailNow()
		} else if ok && p.Stack == nil && t.Skipped() {
			t.SkipNow()
		}
		all = append(all, *o)
	}
	return all
}
