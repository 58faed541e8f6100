package queuetest

import (
	"context"
	"errors"
	"sync"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Overlap is an option of New that starts two attempts of each job at the same time, in two goroutines. It
// finds the race in a handler that first checks whether its work is done, and then does the work. Twice does
// not find that race, because its runs follow each other.
//
//	s := queuetest.New(t, queuetest.Overlap)
//
// The attempt with the lower Job.Fence is stale, as on a frozen node whose job was given to another node. The
// stale attempt can load saved values, but its saves and its outcome do not count. Work and Drain wait for
// both attempts, and return the Outcome of the attempt with the higher fence.
//
// A job with one attempt runs once. If you also pass Twice, the repeated runs of a job are not overlapped.
var Overlap = Options{overlap: true}

// handleBeside runs h for the claim c. If stale is not nil, it runs h for that claim at the same time.
func (s *Space) handleBeside(ctx context.Context, c, stale *jobrun.Claim, h jobrun.Handler) (handlerEnd, error) {
	var start, other sync.WaitGroup
	var staleErr error
	start.Add(1)
	if stale != nil {
		key := claimKey{store.Of(s.jobs).Keys.Of(c.Queue, "jobs"), stale.Token()}
		s.validTokens.Store(key, c.Token())
		defer s.validTokens.Delete(key)
		start.Add(1)
		other.Go(func() { _, staleErr = s.handle(ctx, stale, h, &start) })
	}
	end, err := s.handle(ctx, c, h, &start)
	other.Wait()
	return end, errors.Join(err, staleErr)
}

// claimKey identifies a claim across queues.
type claimKey struct{ jobsKey, token string }

// split returns the claim that counts, and the stale one if the job is overlapped.
func (s *Space) split(ctx context.Context, c *jobrun.Claim) (valid, stale *jobrun.Claim, err error) {
	if !s.overlap || c.MaxAttempts == 1 || c.Expired(nodeName) != nil {
		return c, nil, nil
	}
	next, err := s.nextRun(ctx, c)
	if next == nil {
		return c, nil, err
	}
	return next, c, err
}
