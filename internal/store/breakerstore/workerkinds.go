package breakerstore

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A circuit breaker compares a failing pull worker with the other workers that run the same kind, so it must know
// which workers these are. They may poll other nodes, so each node notes in Redis which of its workers ask for
// which kinds. A worker stops counting 20 seconds after its last note, or as soon as it says that it is stopping,
// because a worker that has gone cannot take over any jobs.

// workerKept is how long a pull worker counts for a kind after a node has last noted it. Every 10 s, a node notes
// the workers that are waiting in a poll or hold a lease.
const workerKept = 20 * time.Second

// WorkerKind says that a pull worker takes jobs of a kind. Kind is jobdata.AnyKind if the worker takes every kind.
type WorkerKind struct{ Worker, Kind string }

// MarkWorkerKinds stores when pull workers last asked a queue for kinds.
func (c Store) MarkWorkerKinds(ctx context.Context, queue string, asked map[WorkerKind]time.Time) error {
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
func (c Store) UnmarkWorkerKinds(ctx context.Context, queue string, left []WorkerKind) error {
	pipe := c.Pipeline()
	for _, w := range left {
		pipe.ZRem(ctx, c.Keys.Of(queue, "workers:"+w.Kind), w.Worker)
	}
	return store.Wrap("note workers", queue, "", store.PipelineError(pipe.Exec(ctx)))
}

// leavingKey is the sorted set of the workers that have said that they take no more jobs, and when.
const leavingKey = "leaving"

// MarkLeaving notes that the pull worker that holds this lease is stopping or pausing. WorkersOfKind leaves
// the worker out, for all kinds of the queue, until it polls again.
func (c Store) MarkLeaving(ctx context.Context, lease store.HeldJob) error {
	reports, _, err := c.LastReports(ctx, lease.Queue, []string{lease.ID})
	r := reports[lease.ID]
	if err != nil || r.Token != lease.Token || r.Worker == "" {
		return err
	}
	return c.markWorkers(ctx, lease.Queue, map[string]map[string]time.Time{c.Keys.Of(lease.Queue, leavingKey): {r.Worker: time.Now()}})
}

// WorkersOfKind returns the names of the pull workers that take a kind from a queue, sorted.
func (c Store) WorkersOfKind(ctx context.Context, queue, kind string) ([]string, error) {
	now, err := c.NowOf(ctx, queue)
	if err != nil {
		return nil, err
	}
	pipe, recent := c.Pipeline(), &redis.ZRangeBy{Min: strconv.FormatInt(now.Add(-workerKept).UnixMilli(), 10), Max: "+inf"}
	named := pipe.ZRangeByScore(ctx, c.Keys.Of(queue, "workers:"+kind), recent)
	unnamed := pipe.ZRangeByScore(ctx, c.Keys.Of(queue, "workers:"+jobdata.AnyKind), recent)
	leaving := pipe.ZRangeWithScores(ctx, c.Keys.Of(queue, leavingKey), 0, -1)
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, store.Wrap("list workers", queue, "", err)
	}
	names := slices.Concat(named.Val(), unnamed.Val())
	slices.Sort(names)
	return c.withoutLeaving(ctx, queue, slices.Compact(names), leaving.Val())
}

// IsBeingDeployed reports whether a deploy of the pull workers of a kind may be going on. That is so if one of the
// kind's workers, or the given worker, has started within the given time, and some worker other than the given one
// has polled the queue lately.
func (c Store) IsBeingDeployed(ctx context.Context, queue, kind, worker string, within time.Duration) (bool, error) {
	workers, err := c.WorkersOfKind(ctx, queue, kind)
	if err != nil {
		return false, err
	}
	pipe, firstPolls := c.Pipeline(), []*redis.StringCmd{}
	now, lastTwo := pipe.Time(ctx), pipe.ZRange(ctx, c.Keys.Of(queue, "workers"), -2, -1)
	for _, name := range append(workers, worker) {
		firstPolls = append(firstPolls, pipe.Get(ctx, c.Keys.Shared("firstpoll:"+name)))
	}
	err = store.PipelineError(pipe.Exec(ctx))
	isNew := func(firstPoll *redis.StringCmd) bool { // a first poll reaches Redis up to a second late
		return firstPoll.Val() == "" || now.Val().Sub(time.UnixMilli(jobdata.ParseInt(firstPoll.Val()))) < within
	}
	hasCompany := slices.ContainsFunc(lastTwo.Val(), func(name string) bool { return name != worker })
	return hasCompany && slices.ContainsFunc(firstPolls, isNew), store.Wrap("list workers", queue, "", err)
}

// withoutLeaving removes from names, which must be sorted, the workers that have not polled since they said that
// they are stopping.
func (c Store) withoutLeaving(ctx context.Context, queue string, names []string, leaving []redis.Z) ([]string, error) {
	pipe, leftAt, polledAt := c.Pipeline(), map[string]float64{}, map[string]*redis.FloatCmd{}
	for _, z := range leaving {
		name := z.Member.(string)
		if _, isListed := slices.BinarySearch(names, name); isListed {
			leftAt[name], polledAt[name] = z.Score, pipe.ZScore(ctx, c.Keys.Of(queue, "workers"), name)
		}
	}
	err := store.PipelineError(pipe.Exec(ctx))
	names = slices.DeleteFunc(names, func(name string) bool { return polledAt[name] != nil && polledAt[name].Val() <= leftAt[name] })
	return names, store.Wrap("list workers", queue, "", err)
}

// Run describes the current attempt of an active job.
type Run struct {
	// the node or pull worker that runs the attempt; just after a lease began, it may name the worker's node
	Taker   blame.Taker
	Start   blame.Millis
	IsRetry bool
}

// runsSample is about how many jobs SomeRuns reads.
const runsSample = 200

// SomeRuns describes the current attempts of a queue's active jobs. If there are many, it reads a sample of about
// 200.
func (c Store) SomeRuns(ctx context.Context, queue string) ([]Run, error) {
	pairs, _, err := rediscluster.Whole(c.Redis).HScan(ctx, c.Keys.Of(queue, "active"), 0, "", runsSample).Result()
	if err != nil || len(pairs) == 0 {
		return nil, store.Wrap("list active jobs", queue, "", err)
	}
	var ids, tokens []string
	for pair := range slices.Chunk(pairs, 2) {
		ids, tokens = append(ids, pair[0]), append(tokens, pair[1])
	}
	pipe := c.Pipeline()
	reports, records := pipe.HMGet(ctx, c.Keys.Of(queue, "progress"), ids...), pipe.HMGet(ctx, c.Keys.Of(queue, "tries"), ids...)
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, store.Wrap("list active jobs", queue, "", err)
	}
	runs := make([]Run, len(ids))
	for i, token := range tokens {
		fence, session := jobdata.SplitToken(token)
		tries := jobdata.ParseHistory(store.Reply(records.Val()).Str(i))
		runs[i] = Run{blame.Taker(jobdata.NodeName(session)), jobdata.ParseInt(fence) / 1000, tries.Spent+tries.Stalls > 0}
		if _, worker, _ := jobdata.ParseProgress(store.Reply(reports.Val()).Str(i), token); worker != "" {
			runs[i].Taker = blame.Worker(worker)
		}
	}
	return runs, nil
}
