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

// DefaultMaxAttempts is how many attempts a job gets if it does not set MaxAttempts. A job's header does not show
// whether the caller chose this value or left the default.
const DefaultMaxAttempts = 3

// LimitToOne sets the claim's MaxAttempts to 1 if it is DefaultMaxAttempts. It changes nothing in Redis:
// see StoreLimits. Call it before any other goroutine has the claim.
func LimitToOne(c *Claim) {
	if c.MaxAttempts == DefaultMaxAttempts {
		c.MaxAttempts = 1
	}
}

// IsLimited reports whether LimitToOne has changed the claim.
func IsLimited(c *Claim) bool { return c.MaxAttempts != c.header.MaxAttempts }

// RefuseRepeat checks a claim that LimitToOne has changed. If the job may have started before, it returns
// an error that makes the job dead, and otherwise nil. A job can have started before if a worker with
// another definition of the kind had it, or if its node died before StoreLimits.
func RefuseRepeat(c *Claim) error {
	if c.tries.Spent+c.tries.Stalls == 0 {
		return nil
	}
	return Discard(errors.New("may run only once, and a worker had it before"))
}

// StoreLimits writes the limit of one attempt into the headers of jobs whose claims LimitToOne has changed.
// It needs at least one claim, and all must be of one queue. It returns AckSettled for each claim that may
// start, and AckStale for the others.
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
