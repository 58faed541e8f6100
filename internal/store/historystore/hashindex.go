package historystore

import (
	"context"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file speeds up busy queues by making Redis index some of their hashes.
//
// Redis stores a hash of up to 512 short values as a plain list, which it searches from the start. After an hour of
// work the hash minutes has about 130 fields, and each job is counted in the last of them. That search makes an
// enqueue 30 % more expensive. The setting hash-max-listpack-entries would prevent this, but many users cannot
// change the settings of their Redis.
//
// So the sweeper writes one value of over 64 bytes, which makes Redis convert the hash to a table with an index,
// and deletes the value again. The table stays until the hash becomes empty or Redis restarts.

// searchedForEachJob are the hashes of a queue that can grow to hundreds of short values.
var searchedForEachJob = []string{"minutes", "senders", "holders", "active"}

const (
	// a queue is busy from this many jobs enqueued or completed in a minute; with fewer, the search costs less than
	// the index
	busyMinute  = 100
	shortList   = 32  // to search this many fields is as quick as an index
	longestList = 512 // Redis builds an index by itself for a hash with more fields
)

// indexHashes makes Redis index the hashes of some queues. It ignores errors, because a missing index only
// costs time, and the next Fold tries again.
func (c Store) indexHashes(ctx context.Context, queues []string) {
	for some := range slices.Chunk(queues, store.QueuesAtOnce) {
		pipe, sizes := c.Pipeline(), map[string]*redis.IntCmd{}
		for _, q := range some {
			for _, key := range c.Keys.List(q, searchedForEachJob) {
				sizes[key] = pipe.HLen(ctx, key)
			}
		}
		store.SendPipeline(ctx, pipe)
		for _, q := range some {
			long := slices.DeleteFunc(c.Keys.List(q, searchedForEachJob), func(key string) bool {
				return sizes[key].Val() <= shortList || sizes[key].Val() > longestList
			})
			c.index(ctx, long)
		}
	}
}

// index writes and deletes a long value in one transaction, so that no script or reader ever sees that value. The
// field's name is empty, so it cannot collide with a job, a client or a counter.
func (c Store) index(ctx context.Context, keys []string) {
	if len(keys) == 0 {
		return
	}
	_ = c.ForceTx(sentinel.Unconfirmed(ctx), func(tx store.Pipe) {
		for _, key := range keys {
			tx.HSet(ctx, key, "", strings.Repeat("-", 65))
			tx.HDel(ctx, key, "")
		}
	})
}
