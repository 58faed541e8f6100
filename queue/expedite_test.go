package queue

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

func TestExpediteEndsOnlyTheDelayOfJobsThatHadNoHandler(t *testing.T) {
	both(t, func(t *testing.T, s *space) {
		n := s.session("n-1")
		postpone := func() {
			var results []*jobrun.Result
			for _, c := range s.claim(n, 500) {
				results = append(results, c.Unserved())
			}
			s.settle(n, results...)
		}
		s.adds("snoozed", "failed", "rescheduled")
		postpone()
		s.pass(time.Second)
		s.promote(1)
		for _, c := range s.claim(n, 3) {
			s.settle(n, map[string]*jobrun.Result{
				"snoozed": c.Settle("n", Snooze(time.Second)), "failed": c.Settle("n", errBroke), "rescheduled": c.Unserved(),
			}[c.ID])
		}
		_, err := s.c.Reschedule(s.ctx, q, "rescheduled", time.Second, time.Time{})
		s.ok(err)
		s.add(JobOptions{Delay: time.Second})
		requests := make([]Request, 450) // more than two steps, all with one score
		for i := range requests {
			requests[i] = Request{Kind: []string{"k", "other"}[i%2], JobOptions: JobOptions{Queue: q}}
		}
		s.c.EnqueueMany(s.ctx, requests)
		postpone()

		for _, step := range []struct {
			kind    string
			delayed int
		}{{"k", 4 + 225}, {jobdata.AnyKind, 4}} {
			s.ok(s.c.store.Expedite(s.ctx, q, []string{step.kind}))
			if got := len(s.members("delayed")); got != step.delayed {
				t.Errorf("%d jobs are delayed after %s, want %d", got, step.kind, step.delayed)
			}
		}
		s.conserved()
	})
}
