package bulkstore

import (
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A retry of dead jobs reads their flow, revives them in their queue, and notes that in the flow. These
// keys may be on different masters, so a lock lets the next retry see all of that.
const (
	retryLease = 10 * time.Second // after which a crashed program no longer holds the lock
	retryPoll  = 10 * time.Millisecond
)

// LockFlows waits until no other retry of dead jobs works on the flows of some jobs. It sends no
// command if none of the jobs belongs to a flow.
func (c Store) LockFlows(ctx context.Context, ids []string) (unlock func(), err error) {
	var keys []string
	for _, id := range ids {
		if uid, _, ok := jobdata.FlowOfJob(id); ok {
			keys = append(keys, c.Keys.Flow(uid, "retrying"))
		}
	}
	slices.Sort(keys) // so that two retries never wait for each other
	asked := map[string]time.Time{}
	unlock = func() { c.unlockFlows(ctx, asked) }
	for _, key := range slices.Compact(keys) {
		// If a late try has taken the lock, the next one waits until that expires.
		at, err := store.RepeatRead(ctx, c.Store, func() (time.Time, error) { return c.lockFlow(ctx, key) })
		if store.IsFullError(err) { // no job can be revived either
			continue
		}
		if err != nil {
			unlock()
			return nil, store.NotSent(err)
		}
		asked[key] = at
	}
	return unlock, nil
}

// lockFlow returns when it has sent the command that got the lock.
func (c Store) lockFlow(ctx context.Context, key string) (time.Time, error) {
	for {
		at := time.Now()
		got, err := c.Redis.SetNX(ctx, key, "1", retryLease).Result()
		if got || err != nil {
			return at, err
		}
		if c.Redis.PTTL(ctx, key).Val() > retryLease { // the clock of Redis was set back
			c.Redis.PExpire(ctx, key, retryLease) // after an error the next turn tries again
		}
		select {
		case <-ctx.Done():
			return at, ctx.Err()
		case <-time.After(retryPoll):
		}
	}
}

// unlockFlows leaves a lock whose lease is nearly over, since another retry may soon have it.
func (c Store) unlockFlows(ctx context.Context, asked map[string]time.Time) {
	var keys []string
	for key, at := range asked {
		if time.Since(at) < retryLease-time.Second {
			keys = append(keys, key)
		}
	}
	if len(keys) > 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Second)
		defer cancel()
		c.Redis.Del(ctx, keys...) // after an error the lease ends by itself
	}
}
