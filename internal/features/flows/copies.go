package flows

import (
	"cmp"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A queue keeps its copy of a recorded result for a short time. Until then the flow can read it
// again if a failover loses the save. On a cluster that can happen while the queue loses nothing.
const (
	keepCopies          = 5 * time.Second
	keepCopiesOnCluster = 90 * time.Second // longer than the pause between two scans

	// smallCopy is a size in bytes. A result of up to this size, including the jobs that its job added, is not
	// deleted early: the memory saved is not worth a call to Redis.
	smallCopy = 256
)

// noteCopy remembers a completed job whose result and added jobs take much memory in its queue.
func (p *pass) noteCopy(queue string, j *flowrules.Job, found flowrules.Found) {
	size := len(found.Result)
	for _, added := range found.Added {
		size += len(added.Step) + len(added.Payload)
	}
	if size > smallCopy {
		if p.copies == nil {
			p.copies = map[string][]string{}
		}
		p.copies[queue] = append(p.copies[queue], p.jobID(j))
	}
}

// dropCopies makes the queues delete the results that flows recorded more than keepCopies ago, or more than
// keepCopiesOnCluster ago on a Redis Cluster.
func (r *Runner) dropCopies(ctx context.Context) error {
	keep, key := keepCopies, r.store.Keys.Flow("", "copies")
	if r.store.Cluster != nil {
		keep = keepCopiesOnCluster
	}
	pipe := r.store.Redis.Pipeline()
	size, now := pipe.ZCard(ctx, key), pipe.Time(ctx)
	if _, err := pipe.Exec(ctx); err != nil || size.Val() == 0 {
		return store.WrapError("delete recorded results", err)
	}
	var failure error
	page := &redis.ZRangeBy{Min: "-inf", Max: strconv.FormatInt(now.Val().Add(-keep).UnixMilli(), 10), Count: 20}
	for {
		lists, err := r.store.Redis.ZRangeByScore(ctx, key, page).Result()
		for _, list := range lists {
			if err := r.dropList(ctx, key, list); err != nil {
				failure = err
				page.Offset++
			}
		}
		if len(lists) < int(page.Count) {
			return store.WrapError("delete recorded results", cmp.Or(err, failure))
		}
	}
}

// dropList handles one member of copies: a queue and ids of its jobs, with spaces between them.
func (r *Runner) dropList(ctx context.Context, key, list string) error {
	queue, rest, _ := strings.Cut(list, " ")
	var ids []any
	for id := range strings.FieldsSeq(rest) {
		ids = append(ids, id)
	}
	err := r.onQueue(ctx, queue, func(ctx context.Context) error {
		_, err := r.store.Run(ctx, store.FlowDropScript, queue, ids...)
		return store.Wrap("delete results", queue, "", err)
	})
	if err != nil {
		return err
	}
	return r.store.Redis.ZRem(ctx, key, list).Err()
}
