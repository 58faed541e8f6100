package sentinel

import (
	"context"
	"time"

	"github.com/redis/go-redis/v9"
)

// longestLaneWait is for calls without a deadline.
const longestLaneWait = 4 * time.Second

// lanes limits how many connections one sort of calls uses at a time, so that some stay free for
// heartbeats.
type lanes chan struct{}

func newLanes(n int) lanes { return make(lanes, max(n, 2)) }

// run calls send as soon as a lane is free. If none is in time, the commands fail as not sent.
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
