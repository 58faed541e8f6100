package sentinel

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// A confirmed call keeps its connection until the replicas have acknowledged it. When they are slow, many calls can
// take all connections of the pool. The node's heartbeats would then find none, and the node could be declared
// dead. So shared pipelines may use only a quarter of the pool, and large calls only half of it. A lane is the
// permit to use one connection. It has nothing to do with the lanes of groups in a queue.

// longestLaneWait is how long a call waits for a lane at most, which matters for calls without a deadline.
const longestLaneWait = 4 * time.Second

// lanes is a semaphore that limits how many connections one sort of calls uses at a time.
type lanes chan struct{}

func newLanes(n int) lanes { return make(lanes, max(n, 2)) }

// run calls send as soon as a lane is free. If no lane becomes free in time, the commands fail with an error that
// says that they were not sent.
func (l lanes) run(ctx context.Context, cmds []redis.Cmder, send func()) {
	if !l.enter(ctx) {
		markUnsent(cmds, redis.ErrPoolTimeout)
		return
	}
	defer func() { <-l }()
	send()
}

func (l lanes) enter(ctx context.Context) bool {
	select {
	case l <- struct{}{}:
		return true
	default:
	}
	select {
	case l <- struct{}{}:
		return true
	case <-ctx.Done():
	case <-time.After(longestLaneWait):
	}
	return false
}
