package store

import (
	"context"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"
)

// WaitForJobs blocks until a queue has a job for a node with free slots, or until wait is
// over. It returns that queue, or "".
//
// It takes the wake token of the queue. The caller must then send a Fetch, even if it
// wants no job, so that the next token is pushed. WaitForJobs holds a connection; to
// cancel it, close the Redis client. queues must not be empty. wait is in whole seconds,
// at least one.
func (c *Store) WaitForJobs(ctx context.Context, queues []string, wait time.Duration) (string, error) {
	return c.waitFor(ctx, "wake", queues, wait)
}

// WaitForDue blocks until a queue has a new earliest due time, or until wait is over. It
// returns that queue, or "". queues and wait are as for WaitForJobs.
func (c *Store) WaitForDue(ctx context.Context, queues []string, wait time.Duration) (string, error) {
	return c.waitFor(ctx, "poke", queues, wait)
}

func (c *Store) waitFor(ctx context.Context, what string, queues []string, wait time.Duration) (string, error) {
	keys := make([]string, len(queues))
	for i, q := range queues {
		keys[i] = c.Keys.Of(q, what)
	}
	got, err := c.Redis.BLPop(ctx, max(wait, time.Second), keys...).Result()
	if IsNil(err) {
		return "", nil
	}
	if err != nil {
		return "", Wrap("wait for "+what, "", "", err)
	}
	if i := slices.Index(keys, got[0]); i >= 0 {
		return queues[i], nil
	}
	return "", nil
}

// Backlogs returns how many jobs wait in each queue, or -1 for a queue that cannot be
// read. There is an error only if no queue could be read. One round trip finds the queues
// with waiting jobs, and a second one counts them: with many idle queues this halves the
// traffic.
func (c *Store) Backlogs(ctx context.Context, queues []string) ([]int64, error) {
	sizes := make([]int64, len(queues))
	at, err := c.nonempty(ctx, queues)
	if err != nil || len(at) == 0 {
		return sizes, Wrap("count", "", "", err)
	}
	pipe := c.Redis.Pipeline()
	all := make([]WaitingCount, len(at))
	for i, k := range at {
		all[i] = c.CountWaiting(ctx, pipe, queues[k])
	}
	SendPipeline(ctx, pipe)
	read := false
	for i, b := range all {
		if sizes[at[i]] = b.Size(); b.Err() != nil {
			sizes[at[i]] = -1
			continue
		}
		read = true
	}
	if !read {
		return nil, Wrap("count", "", "", all[0].Err())
	}
	return sizes, nil
}

// queuesPerExists is how many queues share one EXISTS. If one of them has jobs, all of them
// are counted.
const queuesPerExists = 16

// nonempty returns the indices of the queues where jobs may wait.
func (c *Store) nonempty(ctx context.Context, queues []string) (at []int, err error) {
	pipe := c.Redis.Pipeline()
	var found []*redis.IntCmd
	for some := range slices.Chunk(queues, queuesPerExists) {
		var keys []string
		for _, q := range some {
			keys = append(keys, c.Keys.Of(q, "waiting"), c.Keys.Of(q, FIFO))
		}
		found = append(found, pipe.Exists(ctx, keys...))
	}
	if _, err := pipe.Exec(ctx); err != nil {
		return nil, err
	}
	for i := range queues {
		if found[i/queuesPerExists].Val() > 0 {
			at = append(at, i)
		}
	}
	return at, nil
}
