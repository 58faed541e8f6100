package breaker

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// newSet returns breakers, and a function that counts their tries to reach Redis. Each fails.
func newSet(t *testing.T, mode Mode) (_ *Set, dials func() int64) {
	var count atomic.Int64
	rdb := redis.NewClient(&redis.Options{Dialer: func(context.Context, string, string) (net.Conn, error) {
		count.Add(1)
		return nil, errors.New("this test has no Redis")
	}})
	t.Cleanup(func() { _ = rdb.Close() })
	s := New()
	s.SetModes(func(string) Mode { return mode })
	s.Connect(Env{Node: "n1", Store: store.Of(testkit.Must(queue.New(rdb, queue.Options{})))})
	return s, count.Load
}

// end counts an attempt of the kind "mail".
func end(s *Set, err error) { endOfKind(s, "mail", err) }

func endOfKind(s *Set, kind string, err error) {
	c := &jobrun.Claim{Info: jobrun.Info{Queue: "default", Kind: kind, Attempt: 1, MaxAttempts: 5}}
	s.Count(c.Settle("n1", err), time.Now())
}

func TestJobsThatNeverFailCostNoCall(t *testing.T) {
	t.Parallel()
	s, dials := newSet(t, "")
	for range 100 {
		end(s, nil)
	}
	c := &jobrun.Claim{Info: jobrun.Info{Queue: "default", Kind: "mail", Attempt: 1, MaxAttempts: 5}}
	if !s.Admit(c, 0) || s.Limits("", nil).Kinds != nil || s.Watches("mail") {
		t.Errorf("admitted: %v, limits: %v, watched: %v; want no restriction", s.Admit(c, 0), s.Limits("", nil).Kinds, s.Watches("mail"))
	}
	if dials() > 0 {
		t.Error("the breakers have called Redis")
	}
}

func TestAFailureIsWatchedUnlessTheBreakerIsOff(t *testing.T) {
	t.Parallel()
	for mode, want := range map[Mode]bool{"": true, All: true, Off: false} {
		s, _ := newSet(t, mode)
		end(s, errors.New("no route to host"))
		if s.Watches("mail") != want || s.Watches("report") {
			t.Errorf("mode %q: its kind is watched: %v, another one: %v", mode, s.Watches("mail"), s.Watches("report"))
		}
	}
}

// slowRedis lets each pipeline fail after 100 ms, and notes when it had a command about the kind "mail".
type slowRedis struct{ mailAt []time.Time }

func (*slowRedis) DialHook(next redis.DialHook) redis.DialHook          { return next }
func (*slowRedis) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }

func (r *slowRedis) ProcessPipelineHook(redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(_ context.Context, commands []redis.Cmder) error {
		if strings.Contains(fmt.Sprint(commands), "rows:mail") {
			r.mailAt = append(r.mailAt, time.Now())
		}
		time.Sleep(100 * time.Millisecond)
		return errors.New("this test has no Redis")
	}
}

func TestManyKindsDoNotDelayTheCallsForADoubtfulOne(t *testing.T) {
	t.Parallel()
	s, _ := newSet(t, "")
	s.env.Warn = func(string, error) {}
	calls := &slowRedis{}
	s.env.Store.Redis.AddHook(calls)
	synctest.Test(t, func(t *testing.T) {
		for i := range 400 {
			endOfKind(s, fmt.Sprint("kind-", i/2), errors.New("a bad job"))
		}
		for range blame.DoubtfulFrom {
			end(s, errors.New("no space left on device"))
		}
		last := time.Now()
		s.round(t.Context())
		for _, at := range append(calls.mailAt, time.Now()) {
			if gap := at.Sub(last); gap > 2*roundEvery {
				t.Errorf("the doubtful kind had no call for %v", gap)
			}
			last = at
		}
		if len(calls.mailAt) < 10 {
			t.Errorf("it had %d calls in a round of 20 s", len(calls.mailAt))
		}
	})
}
