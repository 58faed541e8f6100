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

// stepTimeout is the timeout of the jobs in this file. A step may take 4 s.
var stepTimeout = queue.JobOptions{Timeout: 8 * time.Second}

func work(ms int) object           { return object{"op": "sleep", "ms": ms} }
func elsewhere(call object) object { return object{"op": "elsewhere", "call": call} }

// wantSteps waits until a job has completed without a failure, and has called so many functions of once.
func (s *site) wantSteps(w *driver, id string, n int) queue.Record {
	s.Helper()
	r := s.awaitState(id, queue.Completed)
	s.eventually("the end of the handler", func() bool { return len(w.events("end", id)) == len(w.events("start", id)) })
	if got := len(w.events("once", id)); got != n {
		s.Errorf("job %s has called %d functions of once, want %d", id, got, n)
	}
	s.wantNoAttemptSpent(id, w)
	return r
}

func (s *site) wantWarning(id, text string) {
	s.Helper()
	s.eventually("the warning "+text, func() bool {
		return slices.ContainsFunc(s.job(id).Log, func(line string) bool { return strings.Contains(line, text) })
	})
}

func TestRow39TheStepAfterTheLastOnceHasExtraTime(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, last := s.worker(object{"concurrency": 2, "hook": true}), []object{{"op": "mark"}, work(3200)}
		s.wantWorking()
		ids := map[string]int{
			s.enqueue("script", script(onceWith("a", work(2800)), onceWith("b", work(2800)), last[0], last[1]), stepTimeout):   2,
			s.enqueue("script", script(work(2800), onceWith("a", work(2800), save("page", 1), last[0], last[1])), stepTimeout): 1,
		}
		for id, steps := range ids {
			s.wantSteps(w, id, steps)
			if marks := w.events("mark", id); len(marks) != 1 {
				s.Errorf("the last step has started %d times", len(marks))
			}
		}
	})
}

func TestRow39ExtraTimeShowsInTheDeadlineAndPutsOffNoMove(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(nil)
		id := s.enqueue("script", script(onceWith("a", work(4100)), object{"op": "mark"}, doOnce("b")), stepTimeout)
		s.wantSteps(w, id, 2)
		w.wantEvents(id, "start once call mark call end start call mark call once call end")
		if left := w.await("mark", id).LeftMs; left <= 4000 || left > 8000 {
			s.Errorf("the deadline is %d ms after the save, want almost 8000", left)
		}
	})
}

func TestRow40AOnceThatHasLostItsContextStarts(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2, "hook": true})
		s.wantWorking()
		receipt := elsewhere(onceWith("receipt", work(2500)))
		ids := []string{ // the first wait ends at 6 s, and the second after the first deadline
			s.enqueue("script", script(work(2000), elsewhere(onceWith("pay", save("page", 1), work(2100), receipt))), stepTimeout),
			s.enqueue("script", script(work(4500), elsewhere(onceWith("pay", save("page", 1), receipt))), stepTimeout),
		}
		for _, id := range ids {
			s.wantSteps(w, id, 2)
			s.wantWarning(id, "once receipt has waited in vain for once pay")
		}
	})
}

func TestRow40AStopShortensTheWaitOfAOnce(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, g := s.worker(object{"concurrency": 2, "grace_ms": 10_000}), s.newGate()
		id := s.enqueue("script", script(save("page", 1), work(10_000), elsewhere(onceWith("pay", until(g), elsewhere(doOnce("receipt"))))))
		saving := s.enqueue("script", savingOn())
		w.await("once", id)
		w.signal(syscall.SIGTERM)
		s.awaitState(saving, queue.Waiting) // so the handlers know of the stop
		s.open(g)
		w.wantExit(0)
		s.wantSteps(w, id, 2)
		s.wantWarning(id, "once receipt has waited in vain for once pay")
	})
}

func TestRow40AWaitThatHasLostItsContextEndsTheAttempt(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"hook": true})
		id := s.enqueue("script", script(elsewhere(onceWith("ask", elsewhere(waitFor("go", time.Hour))))), queue.JobOptions{Timeout: 15 * time.Second})
		s.awaitWait(id, "go")
		s.wantWarning(id, "the wait for go has waited in vain for once ask")
		s.wantNoAttemptSpent(id, w)
	})
}

func TestRow40AWaitDoesNotHideAOnceThatHangs(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		s.worker(nil)
		hanging := onceWith("ask", object{"op": "hang"})
		id := s.enqueue("script", script(inParallel(hanging, waitFor("go", time.Hour))), queue.JobOptions{Timeout: 4 * time.Second, MaxAttempts: 1})
		s.wantDead(id, 1)
	})
}

func TestRow40AMoveBesideParallelStepsSavesNothingElse(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(nil)
		first := object{"op": "each", "calls": []object{onceWith("a", work(2200)), doOnce("c")}}
		id := s.enqueue("script", script(work(2000), inParallel(first, onceWith("b", work(2600)))), stepTimeout)
		if r := s.wantSteps(w, id, 3); len(r.Log) > 0 || len(w.events("start", id)) != 2 {
			s.Errorf("the job has the log %q and the starts %v, want one silent move", r.Log, w.events("start", id))
		}
		if slices.ContainsFunc(s.proxy.all(routeSaved), func(c call) bool { return strings.Contains(c.body, "kelpie.") }) {
			s.Error("the worker has saved a value of its own")
		}
	})
}
