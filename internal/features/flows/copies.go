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

// This file frees the memory of results that are stored twice. A completed job stays in its queue, with its
// result, until its flow is deleted. A pass (pass.go) copies that result into the flow's record, and from then
// on the queue's copy is needed only if a failover loses that save.
//
// Example: a job completes with a result of 10 KiB. The save that records the result also lists the job in the
// key "copies", with the current time. Once the entry is 5 s old (90 s on a Redis Cluster), the next round of
// Runner.tidy makes the queue delete its copy. The job itself stays, so that its id remains taken.

// A queue keeps its copy of a recorded result for these times, so that the flow can read the result again if a
// failover loses the save. On a Redis Cluster the time is longer, because the flows can be on another master than
// the queue, and so can lose writes while the queue loses nothing.
const (
	keepCopies          = 5 * time.Second
	keepCopiesOnCluster = 90 * time.Second // longer than the pause between two scans

	// smallCopy is a size in bytes. A result of up to this size, including the jobs that its job added, is not
	// deleted early: the memory saved is not worth a call to Redis.
	smallCopy = 256
)

// noteCopy adds a completed job to p.copies if its result and its added jobs take more than smallCopy bytes in
// its queue. The save then lists the job for dropCopies.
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
// keepCopiesOnCluster ago on a Redis Cluster. If the call to a queue fails, its entry stays in the key "copies"
// for the next round, and dropCopies goes on with the other entries.
func (r *Runner) dropCopies(ctx context.Context) error {
	keep, key := keepCopies, r.store.Keys.Flow("", "copies")
	if r.store.Cluster != nil {
		keep = keepCopiesOnCluster
	}
	pipe := r.store.Pipeline()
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
				page.Offset++ // the entry is still in the key, so the next page must skip it
			}
		}
		if len(lists) < int(page.Count) {
			return store.WrapError("delete recorded results", cmp.Or(err, failure))
		}
	}
}

// dropList handles one entry of the key "copies", which consists of a queue's name and ids of its jobs,
// separated by spaces. It makes the queue delete the results of these jobs, and removes the entry only after
// that has succeeded.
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
