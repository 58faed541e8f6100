package conformance

import (
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func inParallel(calls ...object) object { return object{"op": "all", "calls": calls} }

func onceWith(name string, calls ...object) object {
	return object{"op": "once", "name": name, "calls": calls}
}

func TestRow30AStopDoesNotTearParallelSteps(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, first, second := s.worker(object{"concurrency": 2, "grace_ms": 10 * patience.Milliseconds()}), s.newGate(), s.newGate()
		id := s.enqueue("script", script(inParallel(onceWith("a", until(first), save("page", 1)), onceWith("b", until(second))), doOnce("c")))
		saving := s.enqueue("script", savingOn())
		w.await("call", saving)
		s.eventually("both steps run", func() bool { return len(w.events("once", id)) == 2 })
		w.signal(syscall.SIGTERM)
		s.awaitState(saving, queue.Waiting) // so the handlers know of the stop
		s.open(first)
		s.eventually("the first step has saved", func() bool { return s.job(id).Saved.Values["a"] != nil })
		s.open(second)
		w.wantExit(0)
		s.awaitState(id, queue.Completed)
		w.wantEvents(id, "start once once call once call end")
	})
}

func TestRow30ATimeoutAfterALateOnceIsAMove(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, g := s.worker(nil), s.newGate()
		s.wantWorking()
		id := s.enqueue("script", script(onceWith("a", object{"op": "sleep", "ms": 3100}), until(g)), queue.JobOptions{Timeout: 6 * time.Second, Expires: 5 * time.Second})
		s.eventually("the second start", func() bool { return len(w.events("start", id)) == 2 })
		s.open(g)
		s.wantResult(id, []any{w.await("once", id).Fence, nil})
		s.wantNoAttemptSpent(id, w)
	})
}
