package conformance

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// refusesWhenFull fills a new queue. It reports false if the machine was too slow for a client that
// gives up after retry.
func (s *site) refusesWhenFull(retry time.Duration) bool {
	s.queue = newName("queue")
	s.enqueue("echo", nil)
	s.check(s.cluster.client.SetLimits(s.Context(), s.queue, queue.Limits{Capacity: new(2)}))
	c := s.client(object{"retry_ms": retry.Milliseconds(), "api": s.refusingURL() + "," + s.proxy.urls[0]}) // a dead node must not hide the reason
	many := c.try("enqueue_many", object{"jobs": []object{anyJob, anyJob}})
	from := time.Now()
	one := c.try("enqueue", object{"job": anyJob})
	calls := len(s.proxy.calls(routeEnqueue, from))
	s.Logf("in %v: %s; after %d calls %s", retry, many, calls, one)
	return len(many.Outcomes) == 2 && many.Outcomes[0].ID != "" && many.Outcomes[1].Class == "QueueFull" && one.Error == "QueueFull" && calls > 1
}

func TestRow22AFullQueueRefusesJobs(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		if !s.refusesWhenFull(2500*time.Millisecond) && !s.refusesWhenFull(8*time.Second) && !s.refusesWhenFull(30*time.Second) {
			s.Fatal("want QueueFull for the second of two jobs, and for a single job after a repeat")
		}
		s.wantEnqueued(2)

		s.proxy.breakNext(1, func(x *exchange) {
			x.pass()
			s.check(s.cluster.client.SetLimits(s.Context(), s.queue, queue.Limits{Capacity: new(3)}))
		})
		s.job(s.client(nil).enqueue(anyJob))
		s.wantEnqueued(3)
	})
}
