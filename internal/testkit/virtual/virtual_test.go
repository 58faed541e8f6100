package virtual_test

import (
	"errors"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
)

func TestMain(m *testing.M) { redistest.Main(m) }

func TestRedisHasTheClockOfTheTest(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		ctx, rdb := t.Context(), redistest.Client(t)
		testkit.Check(t, rdb.Set(ctx, "a:key", 1, time.Hour).Err())
		time.Sleep(time.Hour - time.Second)
		if got := rdb.Time(ctx).Val(); !got.Equal(time.Now()) {
			t.Errorf("Redis has %v at %v", got, time.Now())
		}
		testkit.Check(t, rdb.Get(ctx, "a:key").Err())
		time.Sleep(2 * time.Second)
		if err := rdb.Get(ctx, "a:key").Err(); !errors.Is(err, redis.Nil) {
			t.Errorf("the key has not expired: %v", err)
		}
	})
}

func TestABlockingCommandEndsWithAValueOrItsTimeout(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		ctx, rdb := t.Context(), redistest.Client(t)
		time.AfterFunc(90*time.Second, func() { rdb.LPush(ctx, "a:list", 1) })
		for _, want := range []struct {
			took time.Duration
			err  error
		}{{time.Minute, redis.Nil}, {30 * time.Second, nil}} {
			began := time.Now()
			err := rdb.BLPop(ctx, time.Minute, "a:list").Err()
			if took := time.Since(began).Round(10 * time.Millisecond); took != want.took || !errors.Is(err, want.err) {
				t.Errorf("%v after %v, want %v after %v", err, took, want.err, want.took)
			}
		}
	})
}
