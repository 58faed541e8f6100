package store

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A pull worker is a program that gets its jobs from a node over HTTP, as Python and TypeScript workers do. Its
// poll reaches only one node. Another node that claims a job of the worker's kind has no handler for that job, and
// could conclude that nobody runs the kind. So the polled node leaves a mark in Redis for each such kind, which
// expires after 10 minutes without a poll.

// PulledFor is how long nodes leave a kind to pull workers after a pull worker has last asked for that kind.
const PulledFor = 10 * time.Minute

// MarkPulled registers a queue and tells all nodes that pull workers take these kinds from it.
func (c *Store) MarkPulled(ctx context.Context, queue string, kinds []string) error {
	return Wrap("register", queue, "", c.Force(ctx, func(pipe Pipe) {
		pipe.SAdd(ctx, c.Keys.Shared("queues"), queue)
		for _, kind := range kinds {
			pipe.Set(ctx, c.Keys.Of(queue, "pulled:"+kind), "1", PulledFor)
		}
	}))
}

// IsPulled reports whether pull workers take a kind from a queue.
func (c *Store) IsPulled(ctx context.Context, queue, kind string) (bool, error) {
	n, err := c.Redis.Exists(ctx, c.Keys.Of(queue, "pulled:"+kind), c.Keys.Of(queue, "pulled:"+jobdata.AnyKind)).Result()
	return n > 0, Wrap("look for pull workers", queue, "", err)
}

// HeldJob names the attempt that a pull worker holds.
type HeldJob struct{ Queue, ID, Token string }

// IsStillSuspect reports whether the attempt j of a suspect job is still active and has saved no new value. A
// suspect is a job that may have caused earlier crashes. A new value shows that the job advances, which clears the
// suspicion.
func (c *Store) IsStillSuspect(ctx context.Context, j HeldJob) (bool, error) {
	pipe := c.Pipeline()
	token, text := pipe.HGet(ctx, c.Keys.Of(j.Queue, "active"), j.ID), pipe.HGet(ctx, c.Keys.Of(j.Queue, "saved"), j.ID)
	if err := PipelineError(pipe.Exec(ctx)); err != nil {
		return false, Wrap("read", j.Queue, j.ID, err)
	}
	fence, _ := jobdata.SplitToken(j.Token)
	return token.Val() == j.Token && jobdata.LastSaveOf(jobdata.ParseSaved(text.Val())).AdvancedFence != jobdata.ParseInt(fence), nil
}
