package conformance

import (
	"testing"
	"time"
)

func TestRow22AFullQueueRefusesJobs(t *testing.T) {
	each(t, func(s *site) {
		limit := func(n int) { s.check(s.cluster.client.LimitCapacity(s.Context(), s.queue, n)) }
		c := s.client(object{"retry_ms": 2500, "api": s.refusingURL() + "," + s.proxy.urls[0]}) // a dead node must not hide the reason
		c.enqueue(anyJob)
		limit(2)
		a := c.wantError("", "enqueue_many", object{"jobs": []object{anyJob, anyJob}})
		if len(a.Outcomes) != 2 || a.Outcomes[0].ID == "" || a.Outcomes[1].Class != "QueueFull" {
			s.Fatalf("%s, want that the second job gets QueueFull", a)
		}

		from := time.Now()
		c.wantError("QueueFull", "enqueue", object{"job": anyJob})
		if calls := s.proxy.calls(routeEnqueue, from); len(calls) < 2 {
			s.Errorf("the client has made %d calls, want a repeat", len(calls))
		}
		s.wantEnqueued(2)

		s.proxy.breakNext(1, func(x *exchange) { x.pass(); limit(3) })
		s.job(s.client(nil).enqueue(anyJob))
		s.wantEnqueued(3)
	})
}
