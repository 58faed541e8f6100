package queuetest

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A test has no node, so the Space must run handlers itself. A handler should still behave as it does in
// production. So each attempt gets a context that ends at the job's timeout or when the test cancels the job, and
// its progress and log lines can be read while it runs. If a handler ignores the end of its context, the result is
// decided without it, as on a node.

// attempt is a claimed job whose handler is running.
type attempt struct {
	context.Context // the context that the handler receives
	space           *Space
	claim           *jobrun.Claim
	began, deadline time.Time // by the Space's clock
	cancel          context.CancelCauseFunc
	stop            context.CancelFunc // releases the timer of the timeout
	wake            chan struct{}      // signals that a client ran a command, which may have cancelled the job
	dropped         atomic.Bool        // the option Twice has dropped a save of this attempt
}

// begin registers a running attempt, and creates the context for its handler.
func (s *Space) begin(ctx context.Context, c *jobrun.Claim) *attempt {
	a := &attempt{space: s, claim: c, began: s.Now(), deadline: s.Now().Add(c.Timeout), wake: make(chan struct{}, 1)}
	jobrun.SetRunner(c, a)
	ctx, a.cancel = context.WithCancelCause(ctx)
	a.Context, a.stop = context.WithTimeoutCause(ctx, c.Timeout, queue.ErrTimeout)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.attempts[a] = true
	return a
}

// Timing implements jobrun.Runner, by the Space's clock.
func (a *attempt) Timing() jobrun.Timing {
	now := a.space.Now()
	return jobrun.Timing{Age: now.Sub(a.began), Left: a.deadline.Sub(now)}
}

// Renew implements jobrun.Runner.
func (a *attempt) Renew() { a.deadline = a.space.Now().Add(a.claim.Timeout) }

// Warn implements jobrun.Runner.
func (a *attempt) Warn(text string) { slog.Warn("kelpie: "+text, "kind", a.claim.Kind) }

// MovesAtSave implements jobrun.TestRunner.
func (a *attempt) MovesAtSave() bool { return a.space.moveAtSave }

func (s *Space) free(a *attempt) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.attempts, a)
	a.stop()
	a.cancel(nil)
}

// wakeAttempts makes all running attempts check for cancellation.
func (s *Space) wakeAttempts() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for a := range s.attempts {
		notify(a.wake)
	}
}

// sendReports stores the progress and log lines of the running attempts, so that the next command of the code under
// test sees them.
func (s *Space) sendReports() {
	s.reporting.Lock()
	defer s.reporting.Unlock()
	s.mu.Lock()
	running := slices.Collect(maps.Keys(s.attempts))
	s.mu.Unlock()
	for _, a := range running {
		_ = jobrun.ReportClaims(context.Background(), store.Of(s.jobs), a.claim.Queue, []*jobrun.Claim{a.claim}) // fails only after close
	}
}

// handlerEnd contains the error that a handler returned, and the result that is recorded for the job.
type handlerEnd struct {
	attempt  *attempt
	result   *jobrun.Result
	returned error
}

// handle runs the handler of a claim, and waits for its result. Handlers that share the wait group "start" begin at
// the same time.
func (s *Space) handle(ctx context.Context, c *jobrun.Claim, h jobrun.Handler, start *sync.WaitGroup) (handlerEnd, error) {
	a := s.begin(ctx, c)
	defer s.free(a)
	ended := make(chan error, 1) // buffered, so that an abandoned handler can finish
	go func() {
		start.Done()
		start.Wait()
		c.Run(a.Context, h, func(err error) { ended <- err })
	}()
	result, returned, err := s.await(context.WithoutCancel(ctx), a, ended)
	return handlerEnd{a, result, returned}, err
}

// await waits for the handler and passes a cancellation on to it. If the handler ignores the
// end of its context, await decides the result without it.
func (s *Space) await(ctx context.Context, a *attempt, ended <-chan error) (_ *jobrun.Result, returned, err error) {
	over := a.Context.Done()
	var late <-chan time.Time
	for {
		select {
		case returned := <-ended:
			return a.claim.Judge(nodeName, context.Cause(a.Context), returned), returned, nil
		case <-over:
			over = nil
			late = time.After(jobrun.Overrun)
		case <-late:
			late = nil
			if left := a.claim.JudgeOverrun(nodeName, context.Cause(a.Context)); left != nil {
				return left, left.Err, nil
			}
		case <-a.wake:
			x, err := s.fetch(ctx, a.claim.Queue, jobrun.Fetch{})
			if err != nil {
				return nil, nil, err
			}
			if slices.Contains(x.Cancel, a.claim.ID) {
				a.cancel(queue.ErrCancelled)
			}
		}
	}
}
