package queue

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// TestC114, TestC116: nodes and producers restart each day under new names, and jobs
// end in every way. After 400 days no more is left than after the first ones.
// Cases C114, C116.
func TestAYearLeavesNoMoreThanADay(t *testing.T) {
	testkit.Slow(t)
	both(t, func(t *testing.T, s *space) {
		days := 400
		if s.kind == "miniredis" { // slow, and it moves jobs by the same scripts
			days = 40
		}
		epoch, early := s.epoch("n-9"), int64(0)
		for day := range days {
			s.liveADay(fmt.Sprint("n", day, "-1"))
			s.pass(24 * time.Hour)
			s.trim(epoch)
			if day == 3 {
				early = s.entries()
			}
		}
		if last := s.entries(); last > early {
			t.Errorf("%d entries after the fourth day, %d after the last\n%v", early, last, s.snapshot())
		}
		if n := s.conserved(); n != 0 {
			t.Errorf("%d jobs are left", n)
		}
	})
}

// liveADay is the life of one producer, of one session, and of their jobs.
func (s *space) liveADay(session string) {
	s.t.Helper()
	old := s.c
	producer, err := New(s.rdb, Options{Prefix: old.store.Prefix()})
	s.ok(err)
	s.c = producer
	n := s.session(session)
	s.beat(store.Heartbeat{Session: session, Info: []byte(`{"name":"` + session + `"}`)})
	for _, id := range []string{"completed", "kept", "dead", "removed", "cancelled"} {
		s.add(JobOptions{ID: id + "-" + session, Retention: map[string]time.Duration{"kept": time.Hour}[id]})
	}
	got := s.claim(n, 5)
	if len(got) != 5 {
		s.t.Fatalf("claimed %d jobs, want 5", len(got))
	}
	_, err = s.c.Cancel(s.ctx, q, got[4].ID)
	s.ok(err)
	s.settle(n, got[0].Settle("n", nil), got[1].Settle("n", nil), got[2].Settle("n", Discard(errBroke)), got[3].Released(), got[4].Settle("n", nil))
	_, err = s.c.Remove(s.ctx, q, got[3].ID, false)
	s.ok(err)
	finish(s.t, s.c.Purge(s.ctx, q, Dead))
	s.exchange(n, jobrun.Fetch{Bye: true})
	s.beat(store.Heartbeat{Session: session, Bye: true})
	s.c = old
	s.ok(producer.Close())
}

// entries counts what all keys of the namespace hold.
func (s *space) entries() (n int64) {
	s.t.Helper()
	count := func(key string) {
		kind, err := s.rdb.Type(s.ctx, key).Result()
		s.ok(err)
		switch kind {
		case "hash":
			n += s.rdb.HLen(s.ctx, key).Val()
		case "zset":
			n += s.rdb.ZCard(s.ctx, key).Val()
		case "set":
			n += s.rdb.SCard(s.ctx, key).Val()
		case "list":
			n += s.rdb.LLen(s.ctx, key).Val()
		case "string":
			n++
		}
	}
	for _, key := range s.keysLike(s.c.store.Prefix() + ":*") {
		count(key)
	}
	return n
}
