package breakerstore

import (
	"context"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A pull worker may send each of its requests to another node, so no single node knows all that the worker does.
// Two facts are therefore kept in Redis. The first is when each worker last polled a queue, from which Workers
// lists the queue's workers. The second is which suspect a worker runs. A suspect is a job that was running during
// two crashes, and may be their cause. A worker gets only one suspect at a time, so that its next crash points to
// one job.

// AssignSuspect records that a pull worker runs the suspect job of this claim. A worker may run only one suspect,
// across all queues and nodes. If the worker already runs another suspect, AssignSuspect returns that other job and
// false. Otherwise it returns the claim's job and true. The worker is free again when the attempt ends or saves a
// new value, so the caller has nothing to release.
func (c Store) AssignSuspect(ctx context.Context, worker string, claim *jobrun.Claim) (held store.HeldJob, assigned bool, err error) {
	keys := []string{c.Keys.Shared("suspect:" + worker), c.Keys.Shared("sessions")}
	lease, keep := claim.Queue+" "+claim.ID+" "+claim.Token(), jobdata.Millis(claim.Timeout+time.Minute)
	for ended := ""; ; {
		r, err := store.AssignScript.Run(ctx, c.Redis, keys, []any{ended, lease, keep})
		if err != nil {
			return store.HeldJob{}, false, store.Wrap("assign", claim.Queue, claim.ID, err)
		}
		if r.Status() == "OK" {
			return store.HeldJob{Queue: claim.Queue, ID: claim.ID, Token: claim.Token()}, true, nil
		}
		ended = r.Str(2)
		if f := strings.SplitN(ended, " ", 3); len(f) == 3 {
			held = store.HeldJob{Queue: f[0], ID: f[1], Token: f[2]}
			if lasts, err := c.IsStillSuspect(ctx, held); lasts || err != nil {
				return held, false, err
			}
		}
	}
}

// MarkPolls stores when pull workers last polled a queue. It removes the workers that have not polled for 10
// minutes (store.PulledFor).
func (c Store) MarkPolls(ctx context.Context, queue string, polled map[string]time.Time) error {
	return c.markWorkers(ctx, queue, map[string]map[string]time.Time{c.Keys.Of(queue, "workers"): polled})
}

// markWorkers does the work of MarkPolls for several sorted sets of a queue. byKey contains, for each set, the time
// of each worker by this node's clock. The times are converted to Redis's clock.
func (c Store) markWorkers(ctx context.Context, queue string, byKey map[string]map[string]time.Time) error {
	now, err := c.NowOf(ctx, queue)
	if err != nil {
		return err
	}
	err = c.Force(ctx, func(pipe store.Pipe) {
		for key, polled := range byKey {
			polls := make([]redis.Z, 0, len(polled))
			for name, at := range polled {
				polls = append(polls, redis.Z{Member: name, Score: float64(now.Add(-time.Since(at)).UnixMilli())})
			}
			for some := range slices.Chunk(polls, 1000) {
				pipe.ZAddGT(ctx, key, some...)
			}
			pipe.Expire(ctx, key, store.PulledFor)
		}
	})
	pipe, old := c.Pipeline(), map[string]*redis.StringSliceCmd{}
	for key := range byKey {
		old[key] = pipe.ZRangeByScore(ctx, key, &redis.ZRangeBy{Min: "-inf", Max: strconv.FormatInt(now.Add(-store.PulledFor).UnixMilli(), 10)})
	}
	if err == nil {
		err = store.PipelineError(pipe.Exec(ctx))
	}
	for key, names := range old {
		if err == nil && len(names.Val()) > 0 {
			err = c.Redis.ZRem(ctx, key, names.Val()).Err()
		}
	}
	return store.Wrap("note workers", queue, "", err)
}

// Worker is a pull worker of a queue.
type Worker struct {
	Name     string
	LastCall time.Time // its last poll, or the last heartbeat of a job that it holds
	Jobs     int       // how many active jobs it holds
}

// Workers returns the pull workers that hold jobs of a queue or have polled the queue lately, sorted by name.
func (c Store) Workers(ctx context.Context, queue string) ([]Worker, error) {
	pipe := c.Pipeline()
	polls := pipe.ZRangeWithScores(ctx, c.Keys.Of(queue, "workers"), 0, -1)
	reports := pipe.HGetAll(ctx, c.Keys.Of(queue, "progress"))
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, store.Wrap("list workers", queue, "", err)
	}
	all := map[string]Worker{}
	for _, z := range polls.Val() {
		all[z.Member.(string)] = Worker{Name: z.Member.(string), LastCall: time.UnixMilli(int64(z.Score)).UTC()}
	}
	for ids := range slices.Chunk(slices.Collect(maps.Keys(reports.Val())), 1000) {
		tokens, err := c.Redis.HMGet(ctx, c.Keys.Of(queue, "active"), ids...).Result()
		if err != nil {
			return nil, store.Wrap("list workers", queue, "", err)
		}
		for i, id := range ids {
			token, _ := tokens[i].(string)
			if _, name, at := jobdata.ParseProgress(reports.Val()[id], token); name != "" {
				if at.Before(all[name].LastCall) {
					at = all[name].LastCall
				}
				all[name] = Worker{name, at.UTC(), all[name].Jobs + 1}
			}
		}
	}
	return slices.SortedFunc(maps.Values(all), func(a, b Worker) int { return strings.Compare(a.Name, b.Name) }), nil
}
