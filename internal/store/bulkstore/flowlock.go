package bulkstore

import (
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// To retry a dead job of a flow takes three steps: read the flow, put the job back into its queue, and note that in
// the flow. On a Redis Cluster the flow and the queue can be on different masters, so no single script can do all
// three. If two retries ran at once, the second could read the flow before the first had noted its change. So a
// retry takes a lock for each flow, and the next retry sees the result of all three steps.

const (
	retryLease = 10 * time.Second // the lock expires after this time, in case its holder has crashed
	retryPoll  = 10 * time.Millisecond
)

// LockFlows locks the flows to which the given jobs belong, and waits while another retry of dead jobs holds one of
// these locks. It sends no command if none of the jobs belongs to a flow.
func (c Store) LockFlows(ctx context.Context, ids []string) (unlock func(), err error) {
	var keys []string
	for _, id := range ids {
		if uid, _, ok := jobdata.FlowOfJob(id); ok {
			keys = append(keys, c.Keys.Flow(uid, "retrying"))
		}
	}
	slices.Sort(keys) // all retries lock in the same order, so that two of them cannot deadlock
	asked := map[string]time.Time{}
	unlock = func() { c.unlockFlows(ctx, asked) }
	for _, key := range slices.Compact(keys) {
		// If a try took the lock but its reply was late, the next try waits until that lock expires.
		at, err := store.RepeatRead(ctx, c.Store, func() (time.Time, error) { return c.lockFlow(ctx, key) })
		if store.IsFullError(err) { // a full Redis refuses to retry the jobs too, so no lock is needed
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

// lockFlow waits until it gets the lock. It returns the time at which it sent the successful command, which is the
// earliest time at which the lease can have begun.
func (c Store) lockFlow(ctx context.Context, key string) (time.Time, error) {
	for {
		at := time.Now()
		got, err := c.Redis.SetNX(ctx, key, "1", retryLease).Result()
		if got || err != nil {
			return at, err
		}
		if c.Redis.PTTL(ctx, key).Val() > retryLease { // the clock of Redis was set back
			c.Redis.PExpire(ctx, key, retryLease) // after an error, the next round of the loop tries again
		}
		select {
		case <-ctx.Done():
			return at, ctx.Err()
		case <-time.After(retryPoll):
		}
	}
}

// unlockFlows deletes the locks. It leaves a lock alone if less than a second of its lease remains, because the
// lock might expire and belong to another retry before the delete arrives.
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
