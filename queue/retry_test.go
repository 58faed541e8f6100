package queue

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func (s *space) retryWith(o RetryOptions, ids ...string) {
	s.t.Helper()
	for _, r := range s.c.Retry(s.ctx, q, ids, o) {
		s.ok(r.Err)
	}
}

func TestARetrySpreadsTheDueTimesEvenly(t *testing.T) {
	testkit.Gate(t)
	onRedis(t, func(t *testing.T, s *space) {
		s.addMany(250, JobOptions{})
		s.failAll(s.session("n-1"))
		dead, start := s.members("dead"), s.now
		for _, err := range s.c.RetryAll(s.ctx, q, Filter{Limit: 240}, RetryOptions{Over: 4 * time.Minute}) {
			s.ok(err)
			s.pass(7 * time.Second) // the time between steps does not count
		}
		for i, id := range dead[:240] {
			if r := s.record(id); r.State != Delayed || r.DueAt.Sub(start) != time.Duration(i)*time.Second || r.Attempts != 0 {
				t.Fatalf("job %d is %s and due after %v, with %d attempts", i, r.State, r.DueAt.Sub(start), r.Attempts)
			}
		}
		if i := s.queueInfo(); i.Dead != 10 || s.rdb.LLen(s.ctx, s.key("poke")).Val() != 1 {
			t.Errorf("%+v, want 10 dead jobs and a token for the sweeper", i)
		}
	})
}

// Equal due times would be sorted by id, and here the ids fall.
func TestAShortSpreadKeepsTheOrderOfAGroup(t *testing.T) {
	testkit.Gate(t)
	onRedis(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		for i := range retryBatch + 5 {
			s.add(JobOptions{ID: fmt.Sprint(999 - i), Group: "g", Order: OrderSkipDead})
		}
		dead := s.failAll(n)
		s.retryWith(RetryOptions{Over: time.Millisecond}, dead...)
		if got := s.members("delayed"); len(got) != retryBatch+5 || !slices.Equal(got, dead) {
			t.Errorf("due in the order %v, want %v", got, dead)
		}
	})
}

func TestARetriedHeadRunsFirstWithAnyDelayAndPriority(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-9")
		s.adds("other")
		for _, id := range []string{"deposit", "withdraw"} {
			s.add(JobOptions{ID: id, Group: "account", Order: OrderStrict})
		}
		s.failAll(n)
		s.retryWith(RetryOptions{Over: 2 * time.Minute, Priority: Priority(0)}, "other", "deposit")
		s.pass(59 * time.Second)
		s.promote(epoch)
		if got, i := ids(s.claim(n, 9)), s.queueInfo(); got != "other" || i.BlockedGroups != 0 {
			t.Errorf("before the head is due %q runs, and %d groups are blocked", got, i.BlockedGroups)
		}
		s.pass(time.Second)
		s.promote(epoch)
		for _, want := range []string{"deposit", "withdraw"} {
			c := s.one(n)
			if s.settle(n, c.Settle("n", nil)); c.ID != want {
				t.Errorf("%s runs, want %s", c.ID, want)
			}
		}
	})
}

func TestARetryWithALowPriorityKeepsNewJobsAhead(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n, epoch := s.session("n-1"), s.epoch("n-9")
		const payload = "1 k 3 5 7 \n\x00"
		_, err := s.c.Enqueue(s.ctx, Request{Kind: "k", Payload: []byte(payload), JobOptions: JobOptions{Queue: q, ID: "old"}})
		s.ok(err)
		s.retryWith(RetryOptions{Priority: Priority(1)}, s.failAll(n)...)
		s.adds("new")
		s.wantWaiting("new old")
		c := s.claim(n, 2)[1]
		if c.Priority != 1 || string(c.Payload) != payload {
			t.Errorf("it runs with priority %d and payload %q", c.Priority, c.Payload)
		}
		s.settle(n, c.Settle("n", RetryIn(time.Second, errBroke)))
		s.pass(time.Second)
		s.promote(epoch)
		s.adds("newer")
		s.wantWaiting("newer old")
	})
}

func TestASpreadRetryKeepsExpiryAndUniqueKeys(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		unique := JobOptions{Queue: q, Unique: "key"}
		all := []string{s.add(JobOptions{}), s.add(JobOptions{Expires: time.Minute}), s.add(unique)}
		s.failAll(s.session("n-1"))
		got := s.c.Retry(s.ctx, q, all, RetryOptions{Over: time.Hour})
		if got[0].Err != nil || !errors.Is(got[1].Err, ErrWrongState) || !strings.Contains(got[1].Err.Error(), "would expire") || got[2].Err != nil {
			t.Fatalf("%+v", got)
		}
		s.wantState(all[1], Dead)
		if _, err := s.c.Enqueue(s.ctx, Request{Kind: "k", JobOptions: unique}); !errors.Is(err, ErrDuplicate) {
			t.Errorf("a job with the key of a delayed one: %v", err)
		}
	})
}

func TestBadOptionsOfARetryChangeNothing(t *testing.T) {
	onRedis(t, func(t *testing.T, s *space) {
		s.adds("j")
		dead, before := s.failAll(s.session("n-1")), s.snapshot()
		for want, o := range map[string]RetryOptions{"over -1s: must be 0": {Over: -time.Second}, "priority 10: must be 0 to 9": {Priority: Priority(10)}} {
			errs := []error{s.c.Retry(s.ctx, q, dead, o)[0].Err}
			for _, err := range s.c.RetryAll(s.ctx, q, Filter{}, o) {
				errs = append(errs, err)
			}
			if len(errs) != 2 || strings.Count(fmt.Sprint(errs), want) != 2 {
				t.Errorf("%v, want %q twice", errs, want)
			}
		}
		s.unchanged(before)
	})
}

func TestABacklogUnderARateShowsItsAge(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		s.add(JobOptions{Group: "late", Priority: Priority(9), Delay: 30 * time.Second})
		old := s.add(JobOptions{Group: "b", Priority: Priority(1)})
		s.ok(s.c.SetLimits(s.ctx, q, Limits{Rate: &Rate{Jobs: 1, Per: time.Hour}}))
		s.pass(time.Minute)
		s.add(JobOptions{Group: "a"})
		s.add(JobOptions{Group: "b"})
		s.promote(s.epoch("n-9"))
		s.one(n)
		want := func(age time.Duration) {
			t.Helper()
			s.pass(time.Minute)
			s.exchange(n, jobrun.Fetch{})
			if i := s.queueInfo(); i.OldestThrottled != age || i.OldestWaiting != 0 {
				t.Errorf("%+v, want only throttled jobs, the oldest for %v", i, age)
			}
		}
		want(2 * time.Minute)
		_, err := s.c.Cancel(s.ctx, q, old)
		s.ok(err)
		want(2 * time.Minute)
	})
}
