package conformance

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAHandlerSeesAndHoldsItsGroup(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		c, groups := s.client(nil), s.cluster.client.Groups(s.queue)
		job := object{"kind": "hold", "payload": object{"ms": 3_600_000}, "group": "account:9", "order": "strict", "keep_result": true}
		first, second := c.enqueue(job), c.enqueue(job)
		s.worker(nil)
		s.wantResult(first, []string{"account:9", "strict"})
		delete(job, "group")
		delete(job, "order")
		s.wantResult(c.enqueue(job), []any{nil, nil})

		g, err := groups.Get(s.Context(), "account:9")
		s.check(err)
		if hold := g.Until.Sub(s.job(first).FinishedAt).Round(time.Second); g.State != queue.GroupHeld || g.Waiting != 1 || hold != time.Hour {
			s.Errorf("the group is %+v, want one job that is held for an hour", g)
		}
		s.check(groups.Resume(s.Context(), "account:9"))
		s.awaitState(second, queue.Completed)

		c.do("set_schedule", object{"name": s.queue, "cron": "@yearly", "job": object{"kind": "echo", "group": "t1", "order": "skip-dead"}})
		stored, err := s.cluster.client.Schedule(s.Context(), s.queue)
		if err != nil || stored.Job.Group != "t1" || stored.Job.Order != queue.OrderSkipDead {
			s.Errorf("the job of the schedule is %+v, %v", stored.Job, err)
		}
	})
}
