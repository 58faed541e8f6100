package conformance

import (
	"strings"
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

func TestRow24AJobKeepsItsOptionsAndTheWorkerWarnsOnce(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"max_attempts": 1, "timeout_ms": 600_000})
		s.awaitState(s.enqueue("typed", object{"n": 1}, queue.JobOptions{Timeout: 10 * time.Minute}), queue.Completed)
		s.wantWorking()
		s.wantDead(s.enqueue("fail", object{"how": "retry"}, queue.JobOptions{MaxAttempts: 2, Timeout: 10 * time.Minute}), 2)
		s.wantWorking()
		w.signal(syscall.SIGTERM)
		w.wantExit(0)
		log := w.logText()
		if strings.Count(log, "the definition of kind") != 2 || !strings.Contains(log, ": max_attempts 2, defined as 1\n") ||
			!strings.Contains(log, ": timeout 1800000ms, defined as 600000ms\n") {
			s.Errorf("want a warning for the attempts of fail, and one for the timeout of echo:\n%s", log)
		}
	})
}
