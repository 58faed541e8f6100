package doctor

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func TestARedisThatHasAnsweredIsSlow(t *testing.T) {
	t.Parallel()
	server, d := redistest.Dedicated(t), &doctor{}
	d.Redis, d.Prefix = connect.URL(server.URL()), "kelpie"
	_, done := d.connectRedis(t.Context())
	defer done()
	server.Pause()
	defer server.Resume()
	for _, check := range []checkFunc{d.checkRights, d.checkKeys, d.checkTimes} {
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		if found := check(ctx); len(found) != 1 || !strings.Contains(found[0].Found, "is slow") {
			t.Errorf("got %+v", found)
		}
		cancel()
	}
}

// farAway delays each command by 150 ms, and counts the commands.
type farAway struct{ commands *int }

func (farAway) DialHook(next redis.DialHook) redis.DialHook { return next }

func (farAway) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (f farAway) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		*f.commands++
		time.Sleep(150 * time.Millisecond)
		return next(ctx, cmd)
	}
}

func TestTheLatencyOfAFarRedisIsMeasuredWithFewerRoundTrips(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	rdb, commands := redistest.Dedicated(t).Client(t), 0
	rdb.AddHook(farAway{&commands})
	latency, _, err := measureTimes(t.Context(), store.New(rdb, "kelpie"))
	if err != nil || !strings.Contains(latency.Found, "each job pays for it") || commands > 10 {
		t.Errorf("after %d commands: %+v, %v", commands, latency, err)
	}
}
