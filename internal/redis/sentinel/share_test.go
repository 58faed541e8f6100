package sentinel

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
)

func set(value any) []redis.Cmder {
	return []redis.Cmder{redis.NewStatusCmd(context.Background(), "set", "k", value)}
}

func TestWhichCallsMayShareAPipeline(t *testing.T) {
	ctx, large := t.Context(), []byte(strings.Repeat("x", MaxSharedCall))
	hurried, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	for name, c := range map[string]struct {
		ctx  context.Context
		cmds []redis.Cmder
		want bool
	}{
		"a small call":          {ctx, set("v"), true},
		"a large one":           {ctx, set(large), false},
		"a pointer to that":     {ctx, set(&large), false},
		"a large marshaler":     {ctx, set(marshaler(large)), false},
		"a heartbeat":           {Alone(ctx), set("v"), false},
		"one with little time":  {hurried, set("v"), false},
		"one that blocks":       {ctx, append(set("v"), redis.NewCmd(ctx, "blpop", "k", 1)), false},
		"a hook within another": {context.WithValue(ctx, confirming, true), set("v"), false},
	} {
		if _, got := sharedSize(c.ctx, c.cmds); got != c.want {
			t.Errorf("%s may share: %v, want %v", name, got, c.want)
		}
	}
}

type marshaler []byte

func (m marshaler) MarshalBinary() ([]byte, error) { return m, nil }

// behindOne makes calls while an earlier one hangs, and returns the sizes of their pipelines.
func behindOne(t *testing.T, calls, bytes int) (sizes []int) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		s := &sharer{send: func(ctx context.Context, cmds []redis.Cmder) {
			if cmds[0].Args()[2] == "hangs" {
				time.Sleep(time.Minute)
				return
			}
			mu.Lock()
			sizes = append(sizes, len(cmds))
			mu.Unlock()
			time.Sleep(time.Second)
			for _, cmd := range cmds {
				cmd.SetErr(errors.Join(ctx.Err(), redis.Nil))
			}
		}}
		var all sync.WaitGroup
		all.Go(func() { s.do(t.Context(), set("hangs"), 1) })
		synctest.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		for range calls {
			all.Go(func() {
				cmds, began := set("v"), time.Now()
				s.do(ctx, cmds, bytes)
				if err := cmds[0].Err(); !errors.Is(err, redis.Nil) || errors.Is(err, context.Canceled) || time.Since(began) > time.Second+longestQueueing {
					t.Errorf("a call got %v after %v", err, time.Since(began))
				}
			})
		}
		synctest.Wait()
		cancel() // the caller that sends must not fail the others
		all.Wait()
	})
	slices.Sort(sizes)
	return sizes
}

func TestASharedPipelineHasBounds(t *testing.T) {
	if got := behindOne(t, 300, 1); !slices.Equal(got, []int{44, 256}) {
		t.Errorf("300 small calls went in pipelines of %v", got)
	}
	if got := behindOne(t, 20, MaxSharedCall); !slices.Equal(got, []int{4, 8, 8}) {
		t.Errorf("20 calls of 64 KiB went in pipelines of %v", got)
	}
}

func TestCallsSkipTheSecondReplicaOnlyWhileThatIsQuicker(t *testing.T) {
	const ms = time.Millisecond
	for name, c := range map[string]struct {
		lag           func(call int) time.Duration
		sentinels     time.Duration
		sentinelsWork bool
		least, most   int // of 1,000 calls in 10 s that wait for it
	}{
		"a healthy one":              {func(int) time.Duration { return ms }, ms, true, 1000, 1000},
		"one that is slow at times":  {func(i int) time.Duration { return time.Duration(i%4) * 20 * ms }, ms, true, 1000, 1000},
		"a slow one":                 {func(int) time.Duration { return 20 * ms }, ms, true, 6, 6},
		"one that gets well":         {func(i int) time.Duration { return time.Duration(max(100-i, 0)) * ms }, ms, true, 500, 502},
		"a machine that is far away": {func(int) time.Duration { return 20 * ms }, 20 * ms, true, 1000, 1000},
		"beside a silent Sentinel":   {func(int) time.Duration { return 20 * ms }, ms, false, 1000, 1000},
	} {
		var s secondReplica
		waits, now := 0, time.Unix(1, 0)
		for i := range 1000 {
			now = now.Add(10 * ms)
			p := s.plan(now, func() bool { return c.sentinelsWork })
			if p == measureSecond {
				s.measured(now, c.lag(i), c.sentinels)
			}
			if p != skipSecond {
				s.answered()
				waits++
			}
		}
		if waits < c.least || waits > c.most {
			t.Errorf("%s: %d calls waited for it, want %d to %d", name, waits, c.least, c.most)
		}
	}
}
