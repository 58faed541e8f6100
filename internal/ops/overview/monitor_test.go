package overview

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAMonitorFollowsChangesAndOutlivesRedis(t *testing.T) {
	t.Parallel()
	server := redistest.Dedicated(t)
	s := newSpace(t, server.Client(t))
	m := New(s.ctx, s.Client)
	snapshots := m.Listen(s.ctx)
	until := func(what string, done func(*Snapshot) bool) {
		t.Helper()
		redistest.Eventually(t, what, func() bool { m.Refresh(s.ctx); return done(<-snapshots) })
	}
	s.enqueue(1, queue.JobOptions{Queue: "mail"})
	until("a problem", func(s *Snapshot) bool { return has(s.Problems, "unserved:mail") })
	check(store.Of(s).Silence(store.WithActor(s.ctx, "ada"), "unserved", time.Hour))
	until("its silence", func(s *Snapshot) bool { return len(s.Silenced) == 1 && s.Silenced[0].Silence.Who == "ada" })
	server.Kill()
	until("an error beside the last counts", func(s *Snapshot) bool { return s.Err != nil && s.Total.Waiting == 1 })
	server.Restart()
	until("the empty Redis", func(s *Snapshot) bool { return s.Err == nil && len(s.Queues) == 0 })
}

func TestAMonitorPollsOnlyWhileSomebodyLooks(t *testing.T) {
	t.Parallel()
	rdb := redistest.Client(t)
	s := newSpace(t, rdb)
	check(rdb.Close()) // each poll fails without I/O, so the fake clock can run
	testkit.Bubble(t, func(t *testing.T) {
		var commands atomic.Int64
		m := New(context.WithValue(t.Context(), counterKey{}, &commands), s.Client)
		for _, pause := range []time.Duration{time.Minute, time.Minute, time.Hour} {
			if time.Sleep(pause); commands.Load() != 0 {
				t.Errorf("%d commands while nobody looks", commands.Load())
			}
			for range 100 {
				if m.Snapshot().Err == nil {
					t.Fatal("no poll after a look")
				}
			}
			time.Sleep(2 * linger)
			if n := commands.Swap(0); n != int64(linger/pollInterval)+1 {
				t.Errorf("%d polls after 100 looks", n)
			}
		}
	})
}

func TestCachedValuesShareTheirCommands(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		m := &Monitor{ctx: t.Context()}
		var commands atomic.Int64
		var browsers sync.WaitGroup
		for i := range 50 {
			browsers.Go(func() {
				for key, end := "abcde"[i%5:], time.Now().Add(time.Minute); time.Now().Before(end); time.Sleep(pollInterval) {
					got, _ := Cached(t.Context(), m, key, func(ctx context.Context, _ *queue.Client) (string, error) {
						batcher{budget: &m.budget}.count(ctx, 3)
						commands.Add(3)
						return key, nil
					})
					if got != key {
						t.Errorf("got %q for %q", got, key)
					}
				}
			})
		}
		browsers.Wait()
		if n := commands.Load(); n > 60*cacheRate || n < 30*cacheRate {
			t.Errorf("%d commands in a minute", n)
		}
	})
}

func TestASlowReadKeepsTheLastValueAndAPanicIsAnError(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		m := &Monitor{ctx: t.Context()}
		must(Cached(t.Context(), m, "k", func(context.Context, *queue.Client) (int, error) { return 7, nil }))
		time.Sleep(time.Second)
		slow := func(context.Context, *queue.Client) (int, error) { time.Sleep(time.Second); panic("bug") }
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		if got, err := Cached(ctx, m, "k", slow); got != 7 || err != nil {
			t.Errorf("got %d, %v", got, err)
		}
		if _, err := Cached(t.Context(), m, "k", slow); err == nil {
			t.Error("no error")
		}
	})
}
