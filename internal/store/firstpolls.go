package store

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/blame"
)

// FirstPollKept is how long the first poll of a worker outlives the last call of ShareFirstPolls.
const FirstPollKept = 10 * time.Minute

// ShareFirstPolls stores when pull workers first called this node, unless another node has stored
// a time before. 0 stores no time. It returns the times that Redis has, and works on a full Redis.
func (c *Store) ShareFirstPolls(ctx context.Context, here map[string]blame.Millis) (map[string]blame.Millis, error) {
	key := func(worker string) string { return c.Keys.Shared("firstpoll:" + worker) }
	err := c.Force(ctx, func(pipe redis.Pipeliner) {
		for worker, at := range here {
			if at != 0 {
				pipe.Do(ctx, "set", key(worker), at, "nx", "px", FirstPollKept.Milliseconds())
			}
			pipe.Expire(ctx, key(worker), FirstPollKept)
		}
	})
	if err != nil {
		return nil, Wrap("note workers", "", "", err)
	}
	pipe, replies := c.Redis.Pipeline(), map[string]*redis.StringCmd{}
	for worker := range here {
		replies[worker] = pipe.Get(ctx, key(worker))
	}
	err = PipelineError(pipe.Exec(ctx))
	stored := map[string]blame.Millis{}
	for worker, reply := range replies {
		if at := ParseInt(reply.Val()); at > 0 {
			stored[worker] = at
		}
	}
	return stored, Wrap("note workers", "", "", err)
}
