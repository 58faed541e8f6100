package conformance

import (
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestRow09ASignalInterruptsTheOnlyTaskOfAPythonChild(t *testing.T) {
	eachOf(t, language.isPython, func(s *site) {
		w := s.worker(nil)
		id := s.enqueue("hang", nil)
		pid := w.await("start", id).PID
		s.awaitHeartbeats(s.lastLease(id), 2)
		s.cancel(id)
		w.wantEvents(id, "start stop end")
		if now := w.await("start", s.wantWorking()).PID; now != pid {
			s.Errorf("process %d has replaced process %d", now, pid)
		}
	})
}

func TestRow09AProgramEndsWithItsJobAndNotWithItsNeighbour(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2, "stuck_ms": s.shortStuck().Milliseconds()})
		neighbour, cancelled := s.enqueue("program", nil, oneAttempt), s.enqueue("program", nil)
		kept, ended := w.await("program", neighbour).Program, w.await("program", cancelled).Program
		s.cancel(cancelled)
		s.awaitEnd("the program", ended)
		time.Sleep(pause)
		s.check(syscall.Kill(kept, syscall.SIGUSR1))
		s.wantResult(neighbour, "SIGUSR1")
		s.awaitState(cancelled, queue.Cancelled)
	})
}

func TestRow14AStopLeavesNoProgram(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2, "grace_ms": 0})
		pid := w.await("program", s.enqueue("program", nil)).Program
		w.signal(syscall.SIGTERM)
		s.awaitEnd("the program", pid)
		w.wantExit(0)
	})
}

func TestRow14HeartbeatsSayThatTheWorkerStops(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(nil)
		id, until := s.running(w, "sleep")
		lease := s.lastLease(id)
		s.awaitHeartbeats(lease, 2)
		if slices.ContainsFunc(s.proxy.all(routeHeartbeat), func(c call) bool { return c.leaving != "" }) {
			s.Error("a heartbeat before the stop has Kelpie-Leaving")
		}
		w.signal(syscall.SIGTERM)
		first := s.proxy.await("a heartbeat with Kelpie-Leaving", routeHeartbeat, isLeaving)
		s.awaitHeartbeats(lease, 2)
		s.open(until)
		w.wantExit(0)
		s.wantOneRun(w, id)
		for _, c := range s.proxy.calls(routeHeartbeat, first.at) {
			if !isLeaving(c) {
				s.Errorf("a later heartbeat has Kelpie-Leaving %q", c.leaving)
			}
		}
	})
}

func TestRow14AStopSendsAHeartbeatAtOnce(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"lease_ms": 3_600_000, "heartbeat_ms": 1_800_000})
		id := s.enqueue("ignore", object{"until": s.newGate()})
		w.await("start", id)
		w.signal(syscall.SIGTERM)
		if c := s.proxy.await("a heartbeat", routeHeartbeat, isLeaving); !strings.Contains(c.body, s.lastLease(id)) {
			s.Errorf("the heartbeat %s lacks the running job", c.body)
		}
	})
}

func isLeaving(c call) bool { return c.leaving == "true" }

func TestRow27TheErrorHookHearsOfATimeOut(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 3, "stuck_ms": s.shortStuck().Milliseconds(), "hook": true})
		cancelled, _ := s.running(w, "sleep")
		s.cancel(cancelled)
		s.awaitState(cancelled, queue.Cancelled)

		obeys, hangs := s.enqueue("sleep", object{"until": s.newGate()}, shortAttempt), s.enqueue("hang", nil, shortAttempt)
		for _, id := range []string{obeys, hangs} {
			if e := w.await("error", id); e.Error != "TimedOut" {
				s.Errorf("%s, want TimedOut", e)
			}
			if f := s.wantDead(id, 1); f.Reason != queue.ReasonTimeout && !strings.Contains(f.Error, "TimedOut") {
				s.Errorf("the failure is %+v, want a time-out", f)
			}
		}
		if e := w.await("error", hangs); s.language.isPython() && !strings.Contains(e.Message, "sleep(600)") {
			s.Errorf("%s, want the place where the task hung", e)
		}
		time.Sleep(pause)
		for id, want := range map[string]int{cancelled: 0, obeys: 1, hangs: 1} {
			if calls := w.events("error", id); len(calls) != want {
				s.Errorf("the hook got %v, want %d calls", calls, want)
			}
		}
	})
}
