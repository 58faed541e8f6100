package conformance

import (
	"strings"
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

func TestRow19AnOldNodeGetsTheOutcomeWithoutTheHold(t *testing.T) {
	each(t, func(s *site) {
		s.proxy.breakIf(func(c call) bool { return strings.Contains(c.body, "hold_group") }, func(x *exchange) {
			x.reply(422, "application/problem+json", `{"type":"/problems/bad-input","status":422,"detail":"body[0].hold_group: unknown field, see /docs"}`)
		})
		s.worker(nil)
		s.wantResult(s.enqueue("hold", object{"ms": 1000}, queue.JobOptions{Group: "t1"}), []any{"t1", nil})
		if first := s.proxy.all(routeSettle)[0]; !strings.Contains(first.body, `"hold_group":"1000ms"`) {
			s.Errorf("the first settle call is %s", first.body)
		}
	})
}
