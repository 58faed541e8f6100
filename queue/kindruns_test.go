package queue

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/historystore"
)

func TestTheLatestRunsOfAKindStandBesideEarlierOnes(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		a := &historystore.Activity{Queue: q, Kind: "send"}
		run := func(took time.Duration) {
			a.Ran(s.now.Add(-took).UnixMilli(), s.now)
			s.ok(historystore.Of(s.c.store).SendActivity(s.ctx, []*historystore.Activity{a}))
		}
		for range 100 {
			run(time.Second)
			s.pass(10 * time.Minute)
		}
		a.Failed(time.Now(), "job", "error")
		run(2 * time.Second)
		run(4 * time.Second)
		all, err := historystore.Of(s.c.store).KindRuns(s.ctx, q)
		s.ok(err)
		got := all["send"]
		if got.Latest != (historystore.RunCounts{Completed: 2, Failed: 1, Took: 6 * time.Second}) || got.Earlier.Mean() != time.Second || got.Earlier.Completed != 30 {
			t.Errorf("%+v", got)
		}
	})
}

func TestTheRunsOfKindsAreBoundedAndExpire(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		var all []*historystore.Activity
		for i := range 300 {
			all = append(all, &historystore.Activity{Queue: q, Kind: fmt.Sprint("k", i)})
			all[i].Failed(time.Now(), "job", "error")
		}
		s.ok(historystore.Of(s.c.store).SendActivity(s.ctx, all))
		got, err := historystore.Of(s.c.store).KindRuns(s.ctx, q)
		if ttl := s.rdb.PTTL(s.ctx, s.key("kindruns")).Val(); err != nil || len(got) != 200 || got["k299"].Latest.Failed != 1 || ttl <= 0 {
			t.Errorf("%d kinds for %v: %v", len(got), ttl, err)
		}
	})
}
