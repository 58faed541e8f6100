package lock

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/bsm/redislock"
)

// A process that runs a Lock is either a candidate or the leader, and this file has the loop of each role. A
// candidate tries to obtain the lock about once per Options.Retry (acquire). It saves these calls while it knows
// that another process leads, and waits longer after errors, so that many candidates do not burden Redis. The
// leader refreshes the key before it expires (renew), but only while its work makes progress, so that a hung leader
// is replaced.

// elector is the state of Run between two terms. Only the goroutine of Run uses
// it.
type elector struct {
	*Lock
	lastTry     time.Time // start of the last attempt
	nextInspect time.Time // when to ignore Held, and to inspect the key
	nudged      bool      // Nudge ended the last pause
	failures    int       // attempts in a row that failed with an error
	selfEnded   int       // terms in a row that this process has ended itself
	lastValue   string    // the value of the key in this process's last term
	lastSeen    sighting  // the last inspection of another process's lock
}

// acquire tries until it obtains the lock. It returns nil when ctx ends.
func (c *elector) acquire(ctx context.Context) *Tenure {
	for ctx.Err() == nil {
		if t := c.try(ctx); t != nil {
			return t
		}
		d := jitter(pauseAfter(c.opts.Retry, c.failures, 2))
		c.pause(ctx, c.tryNow, min(d, time.Until(c.nextInspect)))
	}
	return nil
}

// try makes one attempt to obtain the lock, unless Options.Held says that another process holds it. When the
// regular inspection is due, it makes the attempt anyway, and inspects the key if the attempt fails.
func (c *elector) try(ctx context.Context) *Tenure {
	due := !time.Now().Before(c.nextInspect)
	if !c.nudged && !due && c.opts.Held() {
		return nil
	}
	c.lastTry, c.nudged = time.Now(), false
	t, err := c.obtain(ctx)
	c.countFailure(err)
	if err == nil {
		c.lastValue = t.Value()
		c.clearBlocked()
		return t
	}
	if due {
		c.nextInspect = time.Now().Add(jitter(c.opts.inspectEvery()))
		c.inspect(ctx)
	}
	return nil
}

// countFailure counts the attempts in a row that have failed with an error. It logs the first such failure, and
// logs when Redis answers again.
func (c *elector) countFailure(err error) {
	if err == nil || errors.Is(err, redislock.ErrNotObtained) {
		if c.failures > 0 {
			c.opts.Log.Info().Int("failed", c.failures).Msg("Redis answers again; competing for the lock")
		}
		c.failures = 0
		return
	}
	if c.failures++; c.failures == 1 {
		c.opts.Log.Warn().Err(err).Msg("cannot compete for the lock; trying again")
	}
}

// cooldown waits between the end of a term and the next attempt. If the duty (the leader's function) has ended the
// term itself, other processes should get the lock. So the wait then doubles with each such term in a row, up to
// four times Options.Retry, and Nudge does not end it. A term that has lasted ten TTLs resets the doubling.
func (c *elector) cooldown(ctx context.Context, t *Tenure) {
	if time.Since(t.began) >= 10*c.opts.TTL {
		c.selfEnded = 0
	}
	c.nextInspect = time.Now().Add(c.opts.TTL)
	switch reason, _ := t.Ended(); reason {
	case Fault, Resigned:
		c.pause(ctx, nil, jitter(pauseAfter(c.opts.Retry, c.selfEnded, 4)))
		c.selfEnded++
	default:
		c.selfEnded = 0
		c.pause(ctx, c.tryNow, jitter(c.opts.Retry))
	}
}

// pause waits for d, for a call of Nudge, or for the end of ctx. It also keeps
// minTryGap between two attempts.
func (c *elector) pause(ctx context.Context, nudge <-chan struct{}, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	case <-nudge:
		c.nudged = true
		c.pause(ctx, nil, time.Until(c.lastTry.Add(c.opts.minTryGap())))
	}
}

// pauseAfter doubles retry for each failure, up to maxFactor times retry.
func pauseAfter(retry time.Duration, failures, maxFactor int) time.Duration {
	return retry * time.Duration(min(1<<min(failures, 16), maxFactor))
}

// jitter adds up to a quarter, so that candidates do not all try at the same
// time.
func jitter(d time.Duration) time.Duration { return d + rand.N(d/4+1) }

// renew refreshes the key until the term ends. It continues after the end of Run's context, until the duty has
// returned, because no other leader should begin before that.
func (l *Lock) renew(ctx context.Context, t *Tenure) {
	timer := time.NewTimer(time.Until(t.began.Add(l.opts.Refresh)))
	defer timer.Stop()
	failed := 0 // the number of refreshes in a row that have failed
	for {
		select {
		case <-t.done:
			return
		case <-timer.C:
		}
		began := time.Now()
		switch err := l.refresh(ctx, t); {
		case err == nil:
			if failed > 0 {
				l.opts.Log.Info().Int("failed", failed).Msg("lock refreshed again")
			}
			failed = 0
			timer.Reset(time.Until(began.Add(l.opts.Refresh)))
		default:
			if failed++; failed == 1 {
				l.opts.Log.Warn().Err(err).Msg("lock not refreshed; the term ends soon unless a retry succeeds")
			}
			timer.Reset(l.opts.refreshRetry())
		}
	}
}

var errStalled = errors.New("the work of the leader is stalled")

// refresh makes one attempt to refresh the key. After an error, the caller should retry. It returns nil after a
// success, and also if the term is over.
func (l *Lock) refresh(ctx context.Context, t *Tenure) error {
	if !t.Valid() {
		return nil // the term's timer ends it, if it has not ended yet
	}
	if !l.opts.Alive() {
		t.markStalled()
		return errStalled
	}
	ctx, cancel := callContext(ctx, l.opts.Attempt)
	defer cancel()
	sent := time.Now() // before the call, so that a slow reply does not extend the term
	err := t.redisLock.Refresh(ctx, l.opts.TTL, nil)
	switch {
	case errors.Is(err, redislock.ErrNotObtained):
		t.end(Lost, fmt.Errorf("%w: Redis has another holder, or none", ErrLost))
		return nil
	case err != nil:
		l.count.refreshFailed.Add(1)
		return err
	}
	t.extend(sent)
	return nil
}
