package conformance

import (
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// once makes a worker define its kinds with one attempt.
func once() object { return object{"max_attempts": 1, "grace_ms": 0} }

func (s *site) wantNoRepeat(w *driver, id string) {
	s.Helper()
	if starts := len(w.events("start", id)); starts > 1 {
		s.Errorf("job %s has started %d times", id, starts)
	}
}

func neverRepeats(s *site) {
	w := s.worker(once())
	failed := s.enqueue("fail", nil)
	s.wantDead(failed, 1)
	s.wantNoRepeat(w, failed)

	late := s.enqueue("sleep", object{"until": s.newGate()}, queue.JobOptions{Timeout: 500 * time.Millisecond, Backoff: queue.Backoff{Base: time.Millisecond}})
	s.awaitState(late, queue.Dead)
	s.wantNoRepeat(w, late) // a busy machine may not start it in time

	s.check(s.cluster.client.Retry(s.Context(), s.queue, []string{failed})[0].Err)
	s.eventually("the retry of the operator", func() bool { return len(w.events("start", failed)) == 2 })
	s.wantDead(failed, 1)

	stopped, _ := s.running(w, "sleep")
	w.signal(syscall.SIGTERM)
	w.wantExit(0)
	s.wantDead(stopped, 1)
}

func TestRow23AKindWithOneAttemptIsNotRepeated(t *testing.T) { each(t, neverRepeats) }

func TestRow23AKindWithOneAttemptIsDeadAfterAKill(t *testing.T) {
	each(t, func(s *site) {
		s.worker(object{"max_attempts": 1, "lease_ms": 2000})
		if f := s.wantDead(s.enqueue("crash", nil), 1); f.Reason != queue.ReasonStalled {
			s.Errorf("the failure is %+v, want a stall", f)
		}
	})
}

func TestRow24AJobGetsTheDefinedOptionsThatItsEnqueueHasNotChosen(t *testing.T) {
	each(t, func(s *site) {
		s.worker(object{"max_attempts": 5, "timeout_ms": 7_200_000})
		fast := queue.Backoff{Base: time.Millisecond}
		plain := s.enqueue("fail", object{"how": "retry"}, queue.JobOptions{Backoff: fast})
		chosen := s.enqueue("fail", object{"how": "retry"}, queue.JobOptions{Backoff: fast, MaxAttempts: 3, Timeout: 30 * time.Minute})
		s.wantDead(plain, 5)
		s.wantDead(chosen, 3)
		for id, want := range map[string]time.Duration{plain: 2 * time.Hour, chosen: 30 * time.Minute} {
			if job := testkit.Must(s.cluster.client.Job(s.Context(), s.queue, id)); job.Timeout != want {
				s.Errorf("the timeout is %v, want %v", job.Timeout, want)
			}
		}
	})
}

func TestRow24AShortDefinedTimeoutStopsAJob(t *testing.T) {
	each(t, func(s *site) {
		s.worker(object{"max_attempts": 2, "timeout_ms": 300})
		late := s.enqueue("sleep", object{"until": s.newGate()}, queue.JobOptions{Backoff: queue.Backoff{Base: time.Millisecond}})
		if f := s.wantDead(late, 2); f.Reason != queue.ReasonTimeout {
			s.Errorf("the failure is %+v, want a timeout", f)
		}
	})
}
