package queue

import (
	"errors"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// Case C100.
func TestNothingLeavesAPausedQueueWhateverArrives(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-9")
		s.add(JobOptions{ID: "dead"})
		s.settle(n, s.one(n).Settle("n", Discard(errBroke)))
		s.adds("runs", "strays")
		runs := s.one(n)
		s.one(s.session("n-2"))
		s.add(JobOptions{ID: "due", Delay: time.Second})
		for range 2 { // again is harmless
			s.ok(s.c.Pause(s.ctx, q))
		}
		s.adds("new")
		s.ok(s.c.Retry(s.ctx, q, []string{"dead"})[0].Err)
		s.pass(time.Minute)
		s.promote(epoch)
		s.reclaim(epoch, "n-2")
		s.settle(n, runs.Settle("n", RetryIn(0, errBroke)))
		s.pass(time.Second)
		x := s.exchange(n, jobrun.Fetch{Want: 9})
		if len(x.Claims) != 0 || !x.Paused {
			t.Errorf("a paused queue handed out %s (paused: %v)", ids(x.Claims), x.Paused)
		}
		if i, err := s.c.Queue(s.ctx, q); err != nil || !i.Paused || i.Waiting != 5 {
			t.Errorf("described as %+v, %v", i, err)
		}
		s.rdb.Del(s.ctx, s.key("wake"))
		for range 2 {
			s.ok(s.c.Resume(s.ctx, q))
		}
		if s.rdb.LLen(s.ctx, s.key("wake")).Val() != 1 {
			t.Error("a resume wakes nobody")
		}
		if got := s.claim(n, 9); len(got) != 5 {
			t.Errorf("after the resume %s run, want all five", ids(got))
		}
	})
}

// TestC098: 500 rounds of a pause against claims that are always in flight. What
// was claimed is claimed before the pause returned, never after.
// Case C098.
func TestTheClaimInFlightIsTheLastOne(t *testing.T) {
	testkit.Slow(t)
	both(t, func(t *testing.T, s *space) {
		s.setTime(time.Time{})
		rounds := 500
		if s.kind == "miniredis" {
			rounds = 50
		}
		s.adds("first")
		stop, done := make(chan struct{}), make(chan struct{})
		go func() {
			defer close(done)
			n := s.session("n-1")
			var ends []*jobrun.Result
			for {
				x, err := n.Fetch(s.ctx, q, jobrun.Fetch{Want: 3, Settle: ends})
				if err != nil {
					t.Error(err)
					return
				}
				ends = nil
				for _, c := range x.Claims {
					ends = append(ends, c.Settle("n", nil))
				}
				select {
				case <-stop:
					return
				default:
				}
			}
		}()
		for range rounds {
			s.ok(s.c.Pause(s.ctx, q))
			claimed := s.rdb.HGet(s.ctx, s.key("meta"), "claimed").Val()
			s.add(JobOptions{})
			s.rdb.LLen(s.ctx, s.key("wake"))
			if now := s.rdb.HGet(s.ctx, s.key("meta"), "claimed").Val(); now != claimed {
				t.Fatalf("%s claims when the pause had returned, %s later", claimed, now)
			}
			s.ok(s.c.Resume(s.ctx, q))
		}
		close(stop)
		<-done
	})
}

// Case C107.
func TestALimitIsHeldAgainstTheActiveJobs(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		epoch := s.epoch("n-9")
		s.adds("a", "b", "c", "d", "e", "f")
		s.ok(s.c.Limit(s.ctx, q, 2))
		one, two := s.session("n-1"), s.session("n-2")
		if got := ids(s.claim(one, 9)); got != "a b" {
			t.Errorf("claimed %q, want two", got)
		}
		if got := ids(s.claim(two, 9)); got != "" {
			t.Errorf("claimed %q above the limit", got)
		}
		s.reclaim(epoch, "n-1") // a crash leaves no place taken
		got := s.claim(two, 9)
		if ids(got) != "b a" {
			t.Errorf("claimed %q after a crash, want two", ids(got))
		}
		if _, err := s.c.Remove(s.ctx, q, "a", true); err != nil {
			t.Error(err)
		}
		if s.rdb.LLen(s.ctx, s.key("wake")).Val() != 1 {
			t.Error("a place became free, and nobody is woken")
		}
		if more := ids(s.claim(two, 9)); more != "c" {
			t.Errorf("claimed %q after a removal, want one", more)
		}
		s.ok(s.c.Limit(s.ctx, q, 1)) // what runs goes on
		if more := ids(s.claim(two, 9)); more != "" {
			t.Errorf("claimed %q above a limit that was lowered", more)
		}
		if i, err := s.c.Queue(s.ctx, q); err != nil || i.Limit != 1 || i.Active != 2 {
			t.Errorf("described as %+v, %v", i, err)
		}
		s.ok(s.c.Limit(s.ctx, q, 0))
		if more := ids(s.claim(two, 9)); more != "d e f" {
			t.Errorf("claimed %q without a limit", more)
		}
	})
}

func TestAQueueThatNobodyUsedCannotBeHeld(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		for name, call := range map[string]func(queue string) error{
			"pause":  func(queue string) error { return s.c.Pause(s.ctx, queue) },
			"resume": func(queue string) error { return s.c.Resume(s.ctx, queue) },
			"limit":  func(queue string) error { return s.c.Limit(s.ctx, queue, 3) },
			"remove": func(queue string) error { return s.c.RemoveQueue(s.ctx, queue) },
			"purge": func(queue string) (err error) {
				for _, err = range s.c.Purge(s.ctx, queue) {
				}
				return err
			},
			"count": func(queue string) error { _, err := s.c.Count(s.ctx, queue, Dead, Filter{}); return err },
		} {
			if err := call("misspelt"); !errors.Is(err, ErrNoQueue) || IsUnknown(err) {
				t.Errorf("%s: %v", name, err)
			}
			if err := call("a b"); !errors.Is(err, ErrBadInput) {
				t.Errorf("%s of a bad name: %v", name, err)
			}
		}
		if names, err := s.c.QueueNames(s.ctx); err != nil || len(names) != 0 {
			t.Errorf("queues %v, %v", names, err)
		}
		for _, most := range []int{-1, MaxLimit + 1} {
			if err := s.c.Limit(s.ctx, q, most); !errors.Is(err, ErrBadInput) {
				t.Errorf("limit %d: %v", most, err)
			}
		}
	})
}
