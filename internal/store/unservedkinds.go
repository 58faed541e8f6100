package store

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// During a deploy, a job of a new kind can be enqueued before any node has a handler for that kind. The kind is
// then unserved, and a node that claims the job postpones it by up to a minute. When a node with the handler
// starts, the job should not wait for the rest of that minute. So the postponing node leaves a mark in Redis
// (MarkUnserved). The new node looks for such marks (Unserved), and makes the jobs of its kinds waiting at once
// (Expedite).

// MaxUnservedDelay is the longest time for which a node postpones a job without a handler.
const MaxUnservedDelay = time.Minute

func (c *Store) unservedKey(queue, kind string) string { return c.Keys.Of(queue, "unserved:"+kind) }

// MarkUnserved notes that jobs of a kind are postponed for lack of a handler.
func (c *Store) MarkUnserved(ctx context.Context, queue, kind string) error {
	return Wrap("mark unserved", queue, "", c.Force(ctx, func(pipe Pipe) {
		for _, k := range []string{kind, jobdata.AnyKind} {
			pipe.Set(ctx, c.unservedKey(queue, k), "1", 2*MaxUnservedDelay)
		}
	}))
}

// Unserved returns the queues in which jobs of these kinds may be postponed for lack of a handler.
// It leaves out a queue that it cannot read.
func (c *Store) Unserved(ctx context.Context, queues, kinds []string) []string {
	// usually no queue has any mark, so the second round has nothing to ask
	for _, some := range [][]string{{jobdata.AnyKind}, kinds} {
		pipe, found := c.Pipeline(), map[string]*redis.IntCmd{}
		for _, q := range queues {
			keys := make([]string, len(some))
			for i, kind := range some {
				keys[i] = c.unservedKey(q, kind)
			}
			found[q] = pipe.Exists(ctx, keys...)
		}
		SendPipeline(ctx, pipe)
		queues = slices.DeleteFunc(slices.Clone(queues), func(q string) bool { return found[q].Val() == 0 })
	}
	return queues
}

// Expedite moves jobs of these kinds from delayed to waiting, if they were postponed for lack of a handler.
func (c *Store) Expedite(ctx context.Context, queue string, kinds []string) error {
	now, err := c.NowOf(ctx, queue)
	names, to := " "+strings.Join(kinds, " ")+" ", now.Add(MaxUnservedDelay).UnixMilli()+1
	// A reply of expedite.lua is: OK, the time, whether more jobs are left, and the score and the number of jobs to
	// skip at which the next call continues. The loop begins with a made-up reply.
	for r := (Reply{"OK", "", "1", "-inf", "0"}); err == nil && r.Int(2) == 1; {
		r, err = c.Run(ctx, ExpediteScript, queue, names, r.Str(3), to, r.Str(4))
	}
	return Wrap("expedite", queue, "", err)
}
