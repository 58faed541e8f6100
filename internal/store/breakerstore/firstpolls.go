package breakerstore

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Circuit breakers need to know when a pull worker has started. For example, a worker that starts right after a
// crash may be the crashed program under a new name. A single node cannot tell, because a worker that is new to
// this node may have polled another node for days. So the nodes store the time of each worker's first poll in
// Redis, and the first time that is stored for a worker stays.

// FirstPollKept is how long Redis keeps the time of a worker's first poll after the last call of
// ShareFirstPolls that named the worker.
const FirstPollKept = 10 * time.Minute

// ShareFirstPolls lets the nodes agree on when each pull worker first polled. here contains, by the worker's name,
// when each worker first called this node. Such a time is stored unless it is 0, or Redis already has a time for
// that worker. ShareFirstPolls returns the times that Redis then has for these workers. It works on a full Redis.
func (c Store) ShareFirstPolls(ctx context.Context, here map[string]blame.Millis) (map[string]blame.Millis, error) {
	key := func(worker string) string { return c.Keys.Shared("firstpoll:" + worker) }
	err := c.Force(ctx, func(pipe store.Pipe) {
		for worker, at := range here {
			if at != 0 {
				pipe.Do(ctx, "set", key(worker), at, "nx", "px", FirstPollKept.Milliseconds())
			}
			pipe.Expire(ctx, key(worker), FirstPollKept)
		}
	})
	if err != nil {
		return nil, store.Wrap("note workers", "", "", err)
	}
	pipe, replies := c.Pipeline(), map[string]*redis.StringCmd{}
	for worker := range here {
		replies[worker] = pipe.Get(ctx, key(worker))
	}
	err = store.PipelineError(pipe.Exec(ctx))
	stored := map[string]blame.Millis{}
	for worker, reply := range replies {
		if at := jobdata.ParseInt(reply.Val()); at > 0 {
			stored[worker] = at
		}
	}
	return stored, store.Wrap("note workers", "", "", err)
}
