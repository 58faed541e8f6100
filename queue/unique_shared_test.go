package queue

import (
	"errors"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

func TestAReplacedJobStartsNoFurtherAttempt(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(c *jobrun.Claim) *jobrun.Result{
		"failed":   func(c *jobrun.Claim) *jobrun.Result { return c.Settle("n", errBroke) },
		"snoozed":  func(c *jobrun.Claim) *jobrun.Result { return c.Settle("n", Snooze(0)) },
		"released": (*jobrun.Claim).Released,
		"unserved": (*jobrun.Claim).Unserved,
		"stalled":  func(c *jobrun.Claim) *jobrun.Result { return c.Stalled("n", errBroke) },
		"killed":   nil,
	} {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				o, n := JobOptions{Unique: "K", OnDuplicate: DuplicateReplace, Await: true}, s.session("n-1")
				old := s.add(o)
				running := s.one(n)
				s.add(o)
				s.settle(n, s.one(n).Settle("n", nil)) // the newer job has ended already
				if end == nil {
					s.reclaim(1, n.ID())
				} else if verdict := s.settle(n, end(running)); verdict != "X" {
					t.Errorf("verdict %q, want X", verdict)
				}
				if r := s.record(old); r.State != Cancelled || len(r.Errors) == 0 || r.Errors[0].Reason != ReasonReplaced {
					t.Errorf("the old job is %s with %+v, want cancelled as replaced", r.State, r.Errors)
				}
			})
		})
	}
}

func TestAJobIsKeptForEachCallerThatSharesIt(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		first, second JobOptions
		kept          time.Duration
		payload       bool
	}{
		"the duplicate awaits":           {JobOptions{}, JobOptions{Await: true}, AwaitRetention, false},
		"the replacement awaits":         {JobOptions{}, JobOptions{Await: true, OnDuplicate: DuplicateReplace}, AwaitRetention, false},
		"the replacement does not await": {JobOptions{Await: true}, JobOptions{OnDuplicate: DuplicateUpdate}, AwaitRetention, false},
		"the longer retention counts":    {JobOptions{Retention: 2 * time.Hour}, JobOptions{Await: true}, 2 * time.Hour, true},
		"a retention keeps the payload":  {JobOptions{Await: true}, JobOptions{Retention: time.Minute}, AwaitRetention, true},
	} {
		t.Run(name, func(t *testing.T) {
			both(t, func(t *testing.T, s *space) {
				first, second := keyed("K"), keyed("K")
				first.JobOptions, second.JobOptions = merge([]JobOptions{first.JobOptions, tt.first}), merge([]JobOptions{second.JobOptions, tt.second})
				got, n := s.c.EnqueueMany(s.ctx, []Request{first, second}), s.session("n-1")
				if got[1].ID != got[0].ID || errors.Is(got[1].Err, ErrNotKept) {
					t.Fatalf("%+v", got)
				}
				s.settle(n, s.speak(s.one(n), "42").Settle("n", nil))
				if r := s.record(got[0].ID); string(r.Result) != "42" || !r.Await || r.Retention != tt.kept || r.Forgotten == tt.payload || r.Unique != "K" {
					t.Errorf("%+v", r)
				}
			})
		})
	}
}

// Under the id of the expired job, a repeat would not find it and store it again.
func TestAJobWithAnIdempotencyKeyDoesNotTakeTheIDOfAnExpiredOne(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		s.add(JobOptions{Unique: "K", Expires: time.Second})
		s.pass(2 * time.Second)
		r := keyed("K")
		private.SetKeyed(&r, &jobdata.Keyed{ID: "k-1", Digest: "d"})
		if id, err := s.c.Enqueue(s.ctx, r); id != "k-1" || err != nil {
			t.Errorf("stored as %s, %v", id, err)
		}
	})
}

func TestAnEnqueueSaysThatItIsTooLateToAwait(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		r, n := keyed("K"), s.session("n-1")
		r.UniqueFor = time.Hour
		id := s.add(r.JobOptions)
		running := s.one(n)
		r.Await = true
		for _, when := range []string{"it runs", "it has ended"} {
			if got, err := s.c.Enqueue(s.ctx, r); got != id || !errors.Is(err, ErrDuplicate) || !errors.Is(err, ErrNotKept) {
				t.Errorf("%s: %s, %v", when, got, err)
			}
			s.settle(n, running.Settle("n", nil))
		}
	})
}
