package store

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// A completed job is normally deleted at once, unless it or its queue has a retention. A developer who tries a job
// under "kelpie dev" wants to look at the job afterwards, without configuring anything. So that command stores a
// retention for the whole namespace, which applies to each queue that has no default retention.

// DevRetentionField is the field that contains this retention, both in the shared hash meta and in the hash meta of
// each queue. It is not one of the queue's Settings, so it neither overrides a declared limit nor appears as a
// limit.
//
// A job gets its retention when it is enqueued, from the keys of its own queue. So a producer copies the shared
// field to a queue before it enqueues its first job there: see AdmitQueue.
const DevRetentionField = "dev_retention"

// SetDevRetention makes all queues keep their finished jobs for d, including queues that are created later.
// It works like a default retention for queues that have none. Only "kelpie dev" uses it.
func (c *Store) SetDevRetention(ctx context.Context, d time.Duration) error {
	err := c.Force(ctx, func(pipe Pipe) { pipe.HSet(ctx, c.Keys.Shared("meta"), DevRetentionField, jobdata.Millis(d)) })
	if err != nil {
		return WrapError("keep finished jobs", err)
	}
	names, err := c.QueueNames(ctx)
	for _, queue := range names {
		if err == nil {
			err = c.copyDevRetention(ctx, queue, jobdata.Millis(d))
		}
	}
	return err
}

// copyDevRetention sets DevRetentionField in a queue that lacks it. It also sets the field "log" to "r", which
// tells an enqueue that it must read a retention: see MODE_RETENTION in lua/prelude.lua. The value "1" stays, because
// it turns on the log of changes, and an enqueue then reads the retention too.
func (c *Store) copyDevRetention(ctx context.Context, queue string, ms int64) error {
	meta := c.Keys.Of(queue, "meta")
	old, err := c.Redis.HMGet(ctx, meta, DevRetentionField, "log").Result()
	if err != nil || old[0] != nil && (old[1] == "1" || old[1] == "r") {
		return Wrap("keep finished jobs", queue, "", err)
	}
	mode := "r"
	if old[1] == "1" {
		mode = "1"
	}
	return Wrap("keep finished jobs", queue, "", c.Force(ctx, func(pipe Pipe) { pipe.HSet(ctx, meta, DevRetentionField, ms, "log", mode) }))
}
