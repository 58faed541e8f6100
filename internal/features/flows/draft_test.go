package flows

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAStartThatFollowsAnotherNeedsOneCall(t *testing.T) {
	c := newChains(t)
	rdb := c.server.Client(t)
	var calls atomic.Int64
	rdb.AddHook(beforeCall(func(context.Context, []redis.Cmder) { calls.Add(1) }))
	c.client = testkit.Must(queue.New(rdb, queue.Options{}))
	testkit.Eventually(t, "a start needs one call", func() bool { // a call that is slow needs a second one
		c.start(1)
		calls.Store(0)
		c.start(1)
		return calls.Load() == 1
	})
}

func TestAStartThatFollowsAnotherNoticesThatRedisHasChanged(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(*quiet){
		"the clock has jumped":   func(q *quiet) { q.now += 3_600_000 },
		"the clock was set back": func(q *quiet) { q.now -= 3_600_000 },
		"Redis has been emptied": func(q *quiet) {
			must(q.redis.FlushAll(background).Result())
			q.now += 5 // so that the guess of the time is usually right
		},
	} {
		t.Run(name, func(t *testing.T) {
			q := newQuiet(t, delayedStep("s0", 1, 0))
			change(q)
			f := (&chains{T: t, client: q.client}).start(1)
			must(0, f.Refresh(background))
			if step := f.Steps[0]; f.StartedAt.UnixMilli() != q.now || step.StartedAt.UnixMilli() != q.now || step.Jobs != 1 {
				t.Errorf("at %d the flow has started as %+v", q.now, f.Info)
			}
			if !q.redis.HExists(background, q.store.Keys.Shared("meta"), "flows").Val() {
				t.Error("the sweeper does not learn that there are flows")
			}
		})
	}
}
