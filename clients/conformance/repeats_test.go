package conformance

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

func TestRow02AKeyOfAnotherJobIsRefused(t *testing.T) {
	each(t, func(s *site) {
		c := s.client(nil)
		job := func(cents int) object {
			return object{"kind": "echo", "payload": object{"value": cents}, "idempotency_key": s.queue}
		}
		id := c.enqueue(job(500))
		if again := c.enqueue(job(500)); again != id {
			s.Errorf("a repeat has the id %s, want %s", again, id)
		}
		if a := c.wantError("BadInput", "enqueue", object{"job": job(9900)}); !strings.Contains(a.Message, id) {
			s.Errorf("the error does not name the stored job: %s", a)
		}
		// Enqueues that run at the same time share a request.
		var jobs []object
		for cents := range 20 {
			jobs = append(jobs, job(cents))
		}
		for _, o := range c.do("enqueue_each", object{"jobs": jobs}).Outcomes {
			if o.Class != "BadInput" {
				s.Errorf("the outcome is %+v, want BadInput", o)
			}
		}
		s.wantEnqueued(1)
	})
}

func TestRow02APostWithoutAKeyIsNotRepeated(t *testing.T) {
	each(t, func(s *site) {
		id := s.enqueue("echo", nil, queue.JobOptions{Delay: time.Hour})
		copyJob := object{"method": "POST", "path": "/v1/queues/" + s.queue + "/jobs/" + id + "/copy", "body": object{}}

		// These calls have certainly had no effect at their first nodes, so they go on to the next.
		s.client(object{"api": s.refusingURL() + "," + s.refusingURL() + "," + s.proxy.urls[0]}).do("request", copyJob)
		c := s.client(nil)
		s.proxy.breakNext(2, problem(503, "draining", time.Hour))
		c.do("request", copyJob)
		s.wantEnqueued(3)

		for i, fault := range []func(*exchange){(*exchange).lose, (*exchange).cut} {
			s.proxy.breakNext(1, fault)
			c.wantError("OutcomeUnknown", "request", copyJob)
			s.wantEnqueued(4 + i)
		}
	})
}
