package overview

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAHotMasterGetsTheBestMove(t *testing.T) {
	t.Parallel()
	for loads, want := range map[[3]int64]string{ // of mail and reports on a, and thumbs on b
		{900, 400, 100}: "move slot 5152 (queue reports) to b",
		{900, 1, 0}:     "moving one queue would hardly help; spread the jobs of mail over several queues, or move many slots",
		{500, 400, 800}: "",
		{9, 4, 0}:       "",
	} {
		var queues []*Queue
		for i, name := range []string{"mail", "reports", "thumbs"} {
			queues = append(queues, &Queue{QueueInfo: queue.QueueInfo{Name: name, LastMinute: queue.Flow{In: loads[i]}}, Master: "aab"[i : i+1]})
		}
		s := Snapshot{Queues: queues, Masters: withLoad([]Master{{Addr: "a"}, {Addr: "b"}}, queues)}
		if markHot(s.Masters, queues); s.Masters[0].Advice != want || s.Masters[0].Hot != (want != "") || s.Masters[1].Hot {
			t.Errorf("%v: %+v", loads, s.Masters)
		}
		if m := s.For(onlyQueue("thumbs")).Masters[0]; len(m.Queues) > 0 || m.Jobs > 0 || m.Advice != "" {
			t.Errorf("a viewer of another queue sees %+v", m)
		}
	}
}

// The first master has queue b, the second c, and the third a and the shared keys.
func TestAClusterWithDifferentClocksAndAMasterThatIsAway(t *testing.T) {
	testkit.NeedsCluster(t)
	t.Parallel()
	c := redistest.Cluster(t, redisserver.ClusterOptions{Options: redisserver.Options{Fsync: "no"}, Each: func(i int, o *redisserver.Options) error {
		return o.ShiftClock([]time.Duration{-2 * time.Hour, 10 * time.Minute, 0}[i])
	}})
	rdb := must(queue.Open(c.URL()))
	t.Cleanup(func() { _ = rdb.Close() })
	s, names := newSpace(t, rdb), []string{"a", "b", "c"}
	for _, name := range names {
		s.kill(name, 2, "refused")
		check(s.SetSchedule(s.ctx, queue.Schedule{Name: name, Cron: "@daily", Job: queue.Request{Kind: "send", JobOptions: queue.JobOptions{Queue: name}}}))
	}
	for i := range 200 {
		s.enqueue(1, queue.JobOptions{Queue: fmt.Sprint("q", i)})
	}
	fold := func() error { return historystore.Of(s).Fold(s.ctx, names, time.Now().Add(time.Minute)) }
	check(fold())
	check(fold())
	got := s.snapshot()
	if got.Total.Dead != 6 || got.Total.Waiting != 200 || len(got.Dead) != 3 || len(got.Schedules) != 3 || len(got.Masters) != 3 || got.Counting.Any() {
		t.Fatalf("got %+v", got)
	}
	_, ahead, err := store.Of(s).Clocks(s.ctx)
	check(err)
	for _, g := range got.Dead {
		if recent := got.Queue(g.Queue).History.Hour.Last(5); g.LastHour != 2 || recent.Dead != 2 {
			t.Errorf("%s: %d died in the last hour, and its history has %+v", g.Queue, g.LastHour, recent)
		}
		lately := queue.Filter{Since: time.Now().Add(-5 * time.Minute), Until: time.Now().Add(time.Minute), Shift: ahead.Shift(true, true)}
		if n := must(s.Count(s.ctx, g.Queue, queue.Dead, lately)); n != 2 {
			t.Errorf("%s: a filter by age finds %d", g.Queue, n)
		}
	}

	c.Servers()[0].Kill()
	s.kill("c", 1, "refused")
	redistest.Eventually(t, "the master is away, and the others are counted", func() bool {
		got = s.snapshot()
		return got.Queue("b").Away && got.Queue("c").Dead == 3 && slices.ContainsFunc(got.Masters, func(m Master) bool { return m.Away })
	})
	if !has(got.Problems, "master") || has(got.Problems, "broken:b") || len(got.Dead) != 2 || !slices.Contains(got.Away, "b") {
		t.Errorf("got %+v", got)
	}
	if err := fold(); err == nil || historystore.HistoryOf(rdb.Get(s.ctx, store.Of(s).Key("c", "rates")).Val(), time.Time{}).Hour.Sum().Dead != 3 {
		t.Errorf("the fold must go on with c and name b: %v", err)
	}
	check(c.Servers()[0].Restart(s.ctx))
	redistest.Eventually(t, "the master is back", func() bool {
		got = s.snapshot()
		return !has(got.Problems, "master") && len(got.Away) == 0 && len(got.Dead) == 3 && len(got.Schedules) == 3
	})
}
