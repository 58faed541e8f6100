package conformance

import (
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
)

// Shell texts that print the id of a process, and run until a signal ends that.
const (
	diesOfSignal = "echo $$; exec sleep 600"
	exitsWith143 = "sleep 600 & echo $!; wait $!"
)

// command enqueues a job that runs a shell text, and returns its id and the process that sleeps.
func (s *site) command(w *driver, script string, options ...queue.JobOptions) (id string, pid int) {
	id = s.enqueue("command", object{"script": script}, options...)
	return id, w.await("program", id).Program
}

func TestRow42AProgramThatDiesOfTheStopCostsNoAttempt(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 3, "hook": true})
		once, last := s.command(w, diesOfSignal, oneAttempt)
		killed, first := s.command(w, diesOfSignal)
		exited, second := s.command(w, exitsWith143)
		for _, pid := range []int{first, second, last} {
			s.check(syscall.Kill(pid, syscall.SIGTERM))
		}
		w.await("end", killed) // its handler has failed before the worker gets the signal
		w.signal(syscall.SIGTERM)
		w.wantExit(0)
		for _, id := range []string{killed, exited} {
			if r := s.awaitState(id, queue.Waiting); r.Attempts > 0 || r.ErrorCount > 0 {
				s.Errorf("job %s has spent %d attempts: %+v", id, r.Attempts, r.Errors)
			}
			w.wantEvents(id, "start program end")
		}
		s.wantDead(once, 1)
	})
}

func TestRow42OtherEndsOfAProgramAreFailures(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2})
		alone, pid := s.command(w, diesOfSignal)
		s.check(syscall.Kill(pid, syscall.SIGTERM))
		s.wantDead(alone, 1)

		inStop, pid := s.command(w, diesOfSignal)
		w.signal(syscall.SIGTERM)
		s.proxy.await("the stop", routeHeartbeat, isLeaving)
		s.check(syscall.Kill(pid, syscall.SIGKILL))
		s.wantDead(inStop, 1)
	})
}
