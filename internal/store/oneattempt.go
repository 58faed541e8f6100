package store

import (
	"context"
	"errors"
	"fmt"
)

// A worker may define a kind with one attempt. Producers in other languages do not know that, so
// the worker's definition holds for jobs with the default attempts. The node calls LimitToOne when
// it gets such a job, and StoreLimits before the handler starts. From then on the job is like one
// that was enqueued with one attempt.

// DefaultMaxAttempts are the attempts of a job that names none. A header does not show whether it did.
const DefaultMaxAttempts = 3

// LimitToOne gives a claim one attempt if its job has the default. No other goroutine may have the claim yet.
func LimitToOne(c *Claim) {
	if c.MaxAttempts == DefaultMaxAttempts {
		c.MaxAttempts = 1
	}
}

// IsLimited reports whether LimitToOne has changed the claim.
func IsLimited(c *Claim) bool { return c.MaxAttempts != c.header.MaxAttempts }

// RefuseRepeat returns the error that ends a limited claim whose job may have started before, or nil.
// A worker with another definition had that job, or its node died before StoreLimits.
func RefuseRepeat(c *Claim) error {
	if c.tries.Spent+c.tries.Stalls == 0 {
		return nil
	}
	return Discard(errors.New("may run only once, and a worker had it before"))
}

// StoreLimits stores the one attempt of limited claims of one queue. It answers AckSettled for those
// that may start, and AckStale for the others.
func (c *Store) StoreLimits(ctx context.Context, claims ...*Claim) ([]Ack, error) {
	var args []any
	for _, claim := range claims {
		args = append(args, claim.ID, claim.token)
	}
	reply, err := c.Run(ctx, OneAttemptScript, claims[0].Queue, args...)
	if err == nil && len(reply.Str(2)) != len(claims) {
		err = fmt.Errorf("%w: reply not understood", ErrUnknown)
	}
	return []Ack(reply.Str(2)), Wrap("limit attempts", claims[0].Queue, "", err)
}
