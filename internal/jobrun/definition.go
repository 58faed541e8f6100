package jobrun

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Suppose that a worker defines the kind report with a timeout of two hours, and that a schedule enqueues a
// report without a timeout. The producer does not know the definition, so the job's header has the default of
// 30 minutes. The node therefore calls Definition.Apply when it gets the job, and StoreDefinitions before the
// handler starts. From then on the job is like a job that was enqueued with two hours, also for the sweeper
// and for other nodes. A job that already agrees with the definition needs no call to Redis.

// Definition contains the options that a worker defines for a kind. A zero field defines nothing.
type Definition struct {
	MaxAttempts int
	Timeout     time.Duration
	Backoff     jobdata.Backoff
}

// minAheadTimeout is the shortest timeout with which a job may be prefetched. It equals MIN_AHEAD_TIMEOUT_MS in
// internal/store/lua/exchange/claim.lua.
const minAheadTimeout = 10 * time.Second

// ForbidsPrefetch reports whether a job with these options must not be claimed before a slot is free for it. A
// prefetched job must lose nothing by its wait, so it needs more than one attempt, and a timeout of at least 10
// seconds. The script that claims jobs applies the same rule to the options in a header.
func (d Definition) ForbidsPrefetch() bool {
	isShort := 0 < d.Timeout && d.Timeout < minAheadTimeout
	return d.MaxAttempts == 1 || isShort
}

// Apply gives the claim each defined option that the job's enqueue has not chosen. It changes nothing in
// Redis: see StoreDefinitions. Call it before any other goroutine has the claim.
func (d Definition) Apply(c *Claim) {
	if d == (Definition{}) || c.broken != nil {
		return
	}
	h := &c.header
	if d.MaxAttempts != 0 && h.MaxAttempts == jobdata.DefaultMaxAttempts && !h.ChosenAttempts {
		c.MaxAttempts = d.MaxAttempts
		if d.MaxAttempts > 1 { // other workers may have used up the defined attempts, and this one is then the last
			c.MaxAttempts = max(d.MaxAttempts, c.Attempt)
		}
	}
	if d.Timeout != 0 && !h.ChosenTimeout {
		c.Timeout = time.Duration(jobdata.Millis(d.Timeout)) * time.Millisecond
	}
	if h.Backoff == (jobdata.Backoff{}) && !jobdata.IsDefaultBackoff(d.Backoff) {
		c.backoff = jobdata.FillBackoff(d.Backoff)
	}
}

// NeedsDefinition reports whether Apply has changed the claim, so that StoreDefinitions must follow.
func NeedsDefinition(c *Claim) bool {
	return c.MaxAttempts != c.header.MaxAttempts || c.Timeout != c.header.Timeout || c.backoff != c.header.Backoff
}

// RefuseRepeat returns an error that makes the job dead, if Apply has limited the job to one attempt and the
// job may have started before. That can happen if a worker with another definition of the kind had the job,
// or if its node died before StoreDefinitions.
func RefuseRepeat(c *Claim) error {
	isLimited := c.MaxAttempts == 1 && c.header.MaxAttempts != 1
	if !isLimited || c.tries.Spent+c.tries.Stalls == 0 {
		return nil
	}
	return Discard(errors.New("may run only once, and a worker had it before"))
}

// StoreDefinitions writes what Apply has changed into the headers of the jobs. It needs at least one claim, and all
// claims must belong to the same queue. It returns store.AckSettled for each claim that may start, and
// store.AckStale for the others.
func StoreDefinitions(ctx context.Context, c *store.Store, claims ...*Claim) ([]store.Ack, error) {
	var args []any
	for _, claim := range claims {
		var added []byte
		if claim.Timeout != claim.header.Timeout {
			added = jobdata.AppendTimeout(added, claim.Timeout)
		}
		if claim.backoff != claim.header.Backoff {
			added = jobdata.AppendBackoff(added, claim.backoff)
		}
		args = append(args, claim.ID, claim.token, claim.MaxAttempts, added)
	}
	reply, err := c.Run(ctx, store.DefinitionScript, claims[0].Queue, args...)
	if err == nil && len(reply.Str(2)) != len(claims) {
		err = fmt.Errorf("%w: reply not understood", jobdata.ErrUnknown)
	}
	return []store.Ack(reply.Str(2)), store.Wrap("store the defined options", claims[0].Queue, "", err)
}
