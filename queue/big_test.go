package queue

import (
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/internal/testkit"

	"fmt"
	"iter"
	"os"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

// long reports that big spaces are wanted, which take minutes.
func long() bool { return os.Getenv("KELPIE_TEST_LONG") != "" }

// pile puts many jobs straight into one place, as their scripts would have. A
// session "dead-1" holds the active ones.
func (s *space) pile(place State, count int) {
	s.t.Helper()
	header := fmt.Sprintf("1 k 3 5 %d\n", noon.UnixMilli())
	payload := header + strings.Repeat("p", 200)
	now := time.Now().UnixMilli()
	if !s.now.IsZero() {
		now = s.now.UnixMilli()
	}
	for from := 0; from < count; from += 1000 {
		var bodies, tokens []any
		var set []redis.Z
		for i := from; i < min(from+1000, count); i++ {
			id := fmt.Sprintf("01a22d14-834b-79e7-b909-%012d", i)
			bodies = append(bodies, id, payload)
			score := float64(now - 1000)
			if place == Waiting {
				score = float64(4<<49 + 1<<48 + i + 1)
			}
			set, tokens = append(set, redis.Z{Score: score, Member: id}), append(tokens, id, fmt.Sprint(i+1, " dead-1"))
		}
		pipe := s.rdb.Pipeline()
		pipe.HSet(s.ctx, s.key("jobs"), bodies...)
		if place == Active {
			pipe.HSet(s.ctx, s.key("active"), tokens...)
		} else {
			pipe.ZAdd(s.ctx, s.key(string(place)), set...)
		}
		_, err := pipe.Exec(s.ctx)
		s.ok(err)
	}
	s.ok(s.rdb.HSet(s.ctx, s.key("meta"), "sequence", count, "fence", count).Err())
	s.ok(s.c.store.Register(s.ctx, q))
}

// TestC072: sets around the bound of Lua's stack, and far above it, in each place.
// Case C072.
func TestSetsOfAnySizeAreWorkedOffInSteps(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	sizes := []int{9000}
	if long() {
		sizes = []int{7000, 8000, 9000, 50_000}
	}
	for _, size := range sizes {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			s := newSpace(t, sharedRedis(t), "redis-server", nil)
			epoch := s.epoch("n-9")
			revived := func() { finish(t, s.c.RetryAll(s.ctx, q, Filter{})) }
			for name, tt := range map[string]struct {
				place State
				act   func()
				left  State // where all are in the end
			}{
				"promote": {Delayed, func() {
					for p := s.promote(epoch); p.Moved > 0; p = s.promote(epoch) {
					}
				}, Waiting},
				"reclaim": {Active, func() { s.reclaim(epoch, "dead-1") }, Waiting},
				"trim": {Completed, func() {
					for range size / 100 {
						_, err := sweepstore.Of(s.c.store).Trim(s.ctx, q, epoch, sweepstore.TrimCursor{})
						s.ok(err)
					}
				}, ""},
				"revive":               {Dead, revived, Waiting},
				"purge of waiting":     {Waiting, func() { finish(t, s.c.Purge(s.ctx, q)) }, ""},
				"purge of delayed":     {Delayed, func() { finish(t, s.c.Purge(s.ctx, q)) }, ""},
				"purge of dead":        {Dead, func() { finish(t, s.c.Purge(s.ctx, q, Dead)) }, ""},
				"purge of completed":   {Completed, func() { finish(t, s.c.Purge(s.ctx, q, Completed)) }, ""},
				"removal of active":    {Active, func() { finish(t, s.c.RemoveAll(s.ctx, q, Active, Filter{}, true)) }, ""},
				"removal of cancelled": {Cancelled, func() { finish(t, s.c.RemoveAll(s.ctx, q, Cancelled, Filter{Kinds: []string{"k"}}, false)) }, ""},
				"cancel of waiting":    {Waiting, func() { finish(t, s.c.CancelAll(s.ctx, q, Waiting, Filter{})) }, ""},
			} {
				s.pile(tt.place, size)
				tt.act()
				i, err := s.c.Queue(s.ctx, q)
				s.ok(err)
				want := QueueInfo{Name: q, Totals: i.Totals, LastMinute: i.LastMinute, OldestWaiting: i.OldestWaiting}
				if tt.left == Waiting {
					want.Waiting = int64(size)
				}
				if i != want {
					t.Errorf("%s: left %+v, want %+v", name, i, want)
				}
				s.ok(s.rdb.Del(s.ctx, s.key("jobs"), s.key("waiting"), s.key("fifo"), s.key("tries"), s.key("holders")).Err())
			}
		})
	}
}

// slowest returns how long the slowest script took since the last call, by Redis's
// own measure.
func (s *space) slowest() (worst time.Duration, name string) {
	s.t.Helper()
	list, err := s.rdb.SlowLogGet(s.ctx, 1000).Result()
	s.ok(err)
	for _, l := range list {
		if strings.EqualFold(l.Args[0], "evalsha") && l.Duration > worst {
			worst, name = l.Duration, store.Scripts()[l.Args[1]]
		}
	}
	s.ok(s.rdb.Do(s.ctx, "slowlog", "reset").Err())
	return worst, name
}

// TestC073: a million jobs are purged, revived and removed by a filter in short
// steps, with a stop in the middle; the memory of the client stays flat, and
// another queue goes on. With KELPIE_TEST_LONG=1; else as many thousands.
// Case C073.
func TestAMillionJobsBlockNobody(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	count, runs := 5_000, 1
	if long() {
		count, runs = 1_000_000, 3
	}
	for name, tt := range map[string]struct {
		place State
		act   func(s *space) iter.Seq2[Progress, error]
	}{
		"purge of waiting":    {Waiting, func(s *space) iter.Seq2[Progress, error] { return s.c.Purge(s.ctx, q) }},
		"purge of delayed":    {Delayed, func(s *space) iter.Seq2[Progress, error] { return s.c.Purge(s.ctx, q, Delayed) }},
		"purge of dead":       {Dead, func(s *space) iter.Seq2[Progress, error] { return s.c.Purge(s.ctx, q, Dead) }},
		"revival of the dead": {Dead, func(s *space) iter.Seq2[Progress, error] { return s.c.RetryAll(s.ctx, q, Filter{}) }},
		"removal by a filter": {Dead, func(s *space) iter.Seq2[Progress, error] {
			return s.c.RemoveAll(s.ctx, q, Dead, Filter{Kinds: []string{"k"}}, false)
		}},
	} {
		t.Run(name, func(t *testing.T) {
			best := time.Hour
			for range runs {
				server := redistest.Dedicated(t)
				s := newSpace(t, server.Client(t), "redis-server", nil)
				s.setTime(time.Time{})
				s.plain(server.Client(t))
				s.pile(tt.place, count)
				s.ok(s.rdb.ConfigSet(s.ctx, "slowlog-log-slower-than", "500").Err())
				s.ok(s.rdb.ConfigSet(s.ctx, "slowlog-max-len", "1000").Err())
				s.slowest()
				best = min(best, s.interrupted(count, tt.act))
			}
			if best > 5*time.Millisecond && long() {
				t.Errorf("in the best of %d runs a script took %v, want at most 5 ms", runs, best)
			}
		})
	}
}

// plain lets the scripts run as they are, without a clock of the test's.
func (s *space) plain(rdb redis.UniversalClient) {
	s.t.Helper()
	c, err := New(rdb, Options{Prefix: s.c.store.Prefix()})
	s.ok(err)
	s.t.Cleanup(func() { _ = c.Close() })
	s.c, s.rdb = c, rdb
}

// interrupted stops an act in the middle and makes it again, and returns how long
// its slowest script took.
func (s *space) interrupted(count int, act func(s *space) iter.Seq2[Progress, error]) time.Duration {
	s.t.Helper()
	stop, worst := s.other()
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	before, most, began := m.HeapAlloc, uint64(0), time.Now()
	first := int64(0)
	for p, err := range act(s) {
		s.ok(err)
		if first = p.Done; first >= int64(count/2) {
			break
		}
	}
	n, last := 0, Progress{}
	for p, err := range act(s) {
		s.ok(err)
		if last = p; n%500 == 0 {
			runtime.GC()
			runtime.ReadMemStats(&m)
			most = max(most, m.HeapAlloc)
		}
		n++
	}
	took := time.Since(began)
	close(stop)
	if first+last.Done != int64(count) {
		s.t.Errorf("%d and then %d were done, of %d", first, last.Done, count)
	}
	grown := int64(most) - int64(before)
	if grown > 8<<20 && long() { // of few jobs it says more of the tests beside this one
		s.t.Errorf("the client's memory grew by %d KiB", grown>>10)
	}
	slow, name := s.slowest()
	s.t.Logf("%d jobs in %v: slowest script %s %v, heap %+d KiB, slowest call of another queue %v",
		count, took.Round(time.Millisecond), name, slow, grown>>10, <-worst)
	return slow
}

// other enqueues into another queue until stop is closed, and says how long the
// slowest call took.
func (s *space) other() (stop chan struct{}, worst chan time.Duration) {
	stop, worst = make(chan struct{}), make(chan time.Duration, 1)
	c, err := New(s.rdb, Options{Prefix: s.c.store.Prefix()})
	s.ok(err)
	var wg sync.WaitGroup
	wg.Go(func() {
		defer c.Close()
		tick := time.NewTicker(20 * time.Millisecond)
		defer tick.Stop()
		slow := time.Duration(0)
		for {
			select {
			case <-stop:
				worst <- slow
				return
			case <-tick.C:
			}
			from := time.Now()
			if _, err := c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: JobOptions{Queue: "other"}}); err != nil {
				s.t.Error(err)
			}
			slow = max(slow, time.Since(from))
		}
	})
	s.t.Cleanup(wg.Wait)
	return stop, worst
}
