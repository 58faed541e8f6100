package queuestore

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
)

// When Redis runs short of memory, an operator needs to know what fills it. Bytes tells how much memory each queue
// uses, and Kinds tells which kinds of jobs use the memory of one queue. Both estimate from samples, so that
// measuring a large queue does not block Redis.

// sized lists the keys of a queue that can become large. Bytes measures only these keys.
var sized = []string{"jobs", "tries", "waiting", "fifo", "gaps", "delayed", "active", "senders", "dead", "completed", "cancelled", "meta", "minutes",
	"results", "progress", "lines", "rates", "groups", "turns", "timers", "slots", "unsorted", "relayed", "saved", "output", "texts"}

// queuesAtOnce is how many queues Bytes measures in one round trip.
const queuesAtOnce = 100

// usageSamples is how many entries of a key Redis looks at to estimate its size.
const usageSamples = 50

// Bytes returns Redis's estimate of how many bytes of memory each queue uses, in the order of queues.
//
// It returns ErrRefused if the Redis user may not run MEMORY USAGE, which no other call needs. The text of the
// error contains the command that grants this permission.
func (c Store) Bytes(ctx context.Context, queues ...string) ([]int64, error) {
	out := make([]int64, 0, len(queues))
	for some := range slices.Chunk(queues, queuesAtOnce) {
		sizes, err := c.measure(ctx, some, usageSamples)
		if err != nil && strings.Contains(err.Error(), "syntax") { // miniredis takes no SAMPLES
			sizes, err = c.measure(ctx, some)
		}
		if err != nil {
			return nil, store.Wrap("measure", "", "", c.ExplainRefusal(err, store.OptionalCommand))
		}
		out = append(out, sizes...)
	}
	return out, nil
}

// measure adds up the MEMORY USAGE of each queue's keys, in one round trip.
func (c Store) measure(ctx context.Context, queues []string, samples ...int) ([]int64, error) {
	pipe := c.Pipeline()
	var sizes []*redis.IntCmd
	for _, q := range queues {
		for _, key := range sized {
			sizes = append(sizes, pipe.MemoryUsage(ctx, c.Keys.Of(q, key), samples...))
		}
	}
	store.SendPipeline(ctx, pipe)
	out := make([]int64, len(queues))
	for i, size := range sizes {
		if err := size.Err(); err != nil && !store.IsNil(err) {
			return nil, err
		}
		out[i/len(sized)] += size.Val()
	}
	return out, nil
}

// KindInfo describes how much of a queue is taken up by the jobs of one kind (job type).
type KindInfo struct {
	// Kind is the name of the kind.
	Kind string

	// Jobs is the number of jobs of this kind that Redis stores, including ended jobs.
	Jobs int64

	// Share is the fraction of the queue's bytes that these jobs use, from 0 to 1.
	Share float64
}

// kindSample is how many jobs Kinds looks at.
const kindSample = 1000

// Kinds returns the kinds (job types) of the jobs in a queue, sorted by the bytes that they use, the largest
// first. For a queue with more than 1,000 jobs the result is estimated from a sample, so rare kinds may be
// missing.
func (c Store) Kinds(ctx context.Context, queue string) ([]KindInfo, error) {
	r, err := c.Run(ctx, store.KindsScript, queue, kindSample)
	if err != nil {
		return nil, store.Wrap("list kinds", queue, "", err)
	}
	all, list := r.Int(2), r.List(3)
	var seen, bytes int64
	for i := 0; i+2 < len(list); i += 3 {
		seen, bytes = seen+list.Int(i+1), bytes+list.Int(i+2)
	}
	var out []KindInfo
	for i := 0; i+2 < len(list); i += 3 {
		out = append(out, KindInfo{
			Kind: list.Str(i), Jobs: (list.Int(i+1)*all + seen/2) / seen, Share: float64(list.Int(i+2)) / float64(bytes),
		})
	}
	slices.SortFunc(out, func(a, b KindInfo) int { return cmp.Or(cmp.Compare(b.Share, a.Share), cmp.Compare(a.Kind, b.Kind)) })
	return out, nil
}
