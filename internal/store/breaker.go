package store

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"
)

// workerKept is how long a pull worker counts for a kind after it was noted. Nodes note the
// workers of open polls and leases every 10 s.
const workerKept = 20 * time.Second

// WorkerKind says that a pull worker takes a kind, or AnyKind.
type WorkerKind struct{ Worker, Kind string }

// MarkWorkerKinds stores when pull workers last asked a queue for kinds.
func (c *Store) MarkWorkerKinds(ctx context.Context, queue string, asked map[WorkerKind]time.Time) error {
	byKey := map[string]map[string]time.Time{}
	for w, at := range asked {
		key := c.Keys.Of(queue, "workers:"+w.Kind)
		if byKey[key] == nil {
			byKey[key] = map[string]time.Time{}
		}
		byKey[key][w.Worker] = at
	}
	return c.markWorkers(ctx, queue, byKey)
}

// UnmarkWorkerKinds undoes MarkWorkerKinds for workers that have left.
func (c *Store) UnmarkWorkerKinds(ctx context.Context, queue string, left []WorkerKind) error {
	pipe := c.Redis.Pipeline()
	for _, w := range left {
		pipe.ZRem(ctx, c.Keys.Of(queue, "workers:"+w.Kind), w.Worker)
	}
	return Wrap("note workers", queue, "", PipelineError(pipe.Exec(ctx)))
}

// WorkersOfKind returns the names of the pull workers that take a kind from a queue, sorted.
func (c *Store) WorkersOfKind(ctx context.Context, queue, kind string) ([]string, error) {
	now, err := c.NowOf(ctx, queue)
	if err != nil {
		return nil, err
	}
	pipe, recent := c.Redis.Pipeline(), &redis.ZRangeBy{Min: strconv.FormatInt(now.Add(-workerKept).UnixMilli(), 10), Max: "+inf"}
	named := pipe.ZRangeByScore(ctx, c.Keys.Of(queue, "workers:"+kind), recent)
	unnamed := pipe.ZRangeByScore(ctx, c.Keys.Of(queue, "workers:"+AnyKind), recent)
	err = PipelineError(pipe.Exec(ctx))
	names := slices.Concat(named.Val(), unnamed.Val())
	slices.Sort(names)
	return slices.Compact(names), Wrap("list workers", queue, "", err)
}
