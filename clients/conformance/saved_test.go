package conformance

import (
	"encoding/json"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

const routeSaved = "POST /v1/lease/saved"

// These functions return the payload of the kind script, and its calls.

func script(calls ...object) object   { return object{"calls": calls} }
func catching(calls ...object) object { return object{"calls": calls, "catch": true} }
func save(name string, v any) object  { return object{"op": "save", "name": name, "value": v} }
func load(name string) object         { return object{"op": "load", "name": name} }
func doOnce(name string) object       { return object{"op": "once", "name": name} }
func until(g gate) object             { return object{"op": "sleep", "until": g} }
func waitFor(name string, timeout time.Duration) object {
	return object{"op": "wait_for", "name": name, "ms": timeout.Milliseconds()}
}

// savingOn saves again and again, for longer than a test waits.
func savingOn() object {
	const every = 200 * time.Millisecond
	return script(slices.Repeat([]object{save("page", 1), {"op": "sleep", "ms": every.Milliseconds()}}, int(2*patience/every))...)
}

// numbers returns the number of each call for saved values. A read has 0.
func (s *site) numbers() (all []int) {
	for _, c := range s.proxy.all(routeSaved) {
		var body struct{ Number int }
		s.check(json.Unmarshal([]byte(c.body), &body))
		all = append(all, body.Number)
	}
	return all
}

func (s *site) signal(id, name string, v any) {
	s.Helper()
	s.check(s.cluster.client.Signal(s.Context(), s.queue, id, name, v))
}

// wantNoAttemptSpent checks that a job has no error, and that no error hook has heard of it.
func (s *site) wantNoAttemptSpent(id string, workers ...*driver) {
	s.Helper()
	if r := s.job(id); r.ErrorCount > 0 || r.Stalls > 0 {
		s.Errorf("job %s has errors: %+v", id, r.Errors)
	}
	for _, w := range workers {
		for _, l := range w.output() {
			if l.ID == id && (l.Event == "error" || l.Attempt > 1) {
				s.Errorf("a job that has not failed has the event %s", l)
			}
		}
	}
}

func (s *site) wantInterruptions(id string, n int) {
	s.Helper()
	if got := s.job(id).Interruptions; len(got) != n {
		s.Errorf("job %s has the interruptions %+v, want %d", id, got, n)
	}
}

// awaitWait waits until a job waits for a signal.
func (s *site) awaitWait(id, name string) {
	s.Helper()
	s.eventually("the wait for "+name, func() bool { return s.awaitState(id, queue.Delayed).WaitsFor == name })
}

func TestRow16ASuspectThatSavesANewValueMakesRoomForTheNext(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		first, last := s.newGate(), s.newGate()
		id := s.enqueue("script", script(until(first), save("page", 1), until(last)))
		s.makeSuspects(map[string]string{"script": id})
		w := s.worker(object{"concurrency": 2})
		w.await("start", id)
		refuses := func(c call) bool { return strings.Contains(c.body, `"suspects":false`) }
		refusal := s.proxy.await("a poll without suspects", routePoll, refuses)
		s.open(first)
		s.proxy.await("a poll for suspects", routePoll, func(c call) bool { return c.at.After(refusal.at) && !refuses(c) })
		s.open(last)
		s.wantResult(id, []any{nil, nil, nil})
	})
}

func TestRow29ALaterAttemptGoesOnFromTheValues(t *testing.T) {
	each(t, func(s *site) {
		w, value := s.worker(nil), object{"card": secret, "price": 0.1, "tags": []any{"é\n", nil}}
		id := s.enqueue("script", script(load("a"), save("a", value), doOnce("b"), object{"op": "fail"}, save("c", 3), load("c"), load("d")))
		s.wantResult(id, []any{value, nil, w.await("once", id).Fence, nil, nil, 3, nil})
		w.wantEvents(id, "start call call once call end start call call call call call call call end")
		if got, want := s.numbers(), []int{0, 1, 2, 0, 1, 2}; !slices.Equal(got, want) {
			s.Errorf("the calls have the numbers %v, want %v", got, want)
		}
	})
}

func TestRow29ACallIsRepeatedWithItsNumber(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		away := problem(http.StatusServiceUnavailable, "unavailable", 0)
		faults := []func(*exchange){away, away, away, (*exchange).cut, (*exchange).pass, (*exchange).lose, page(502), away, (*exchange).pass}
		next := make(chan func(*exchange), len(faults))
		for _, f := range faults {
			next <- f
		}
		s.proxy.breakIf(func(c call) bool { return c.route == routeSaved && len(next) > 0 }, func(x *exchange) { (<-next)(x) })
		w, id := s.worker(nil), s.enqueue("script", script(doOnce("a"), save("b", 2)), oneAttempt)
		s.wantResult(id, []any{w.await("start", id).Fence, nil})
		w.wantEvents(id, "start once call call end")
		if got, want := s.numbers(), []int{0, 0, 0, 0, 0, 1, 1, 1, 1, 2}; !slices.Equal(got, want) {
			s.Errorf("the calls have the numbers %v, want %v", got, want)
		}
	})
}

func TestRow29TheRepeatsEndWithTheHandler(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		s.proxy.breakRoute(routeSaved, (*exchange).drop)
		w, id := s.worker(nil), s.enqueue("script", script(save("a", 1)))
		s.eventually("a second round", func() bool { return len(s.proxy.all(routeSaved)) > nodes })
		s.cancel(id)
		s.awaitState(id, queue.Cancelled)
		w.wantEvents(id, "start end")
		s.wantWorking()
	})
}

func TestRow29ASaveEndsTheHandlerOfACancelledOrLostJob(t *testing.T) {
	each(t, func(s *site) {
		s.proxy.breakRoute(routeHeartbeat, (*exchange).drop) // so only the save can tell
		w, g := s.worker(object{"concurrency": 2, "hook": true}), s.newGate()
		ids := s.enqueueAll(2, "script", script(until(g), save("a", 1)), queue.JobOptions{})
		cancelled, lost := w.await("start", ids[0]).ID, w.await("start", ids[1]).ID
		s.cancel(cancelled)
		s.cluster.call(s.T, routeSettle, encode([]object{{"lease": s.lastLease(lost), "outcome": "dead", "error": "elsewhere"}}))
		s.open(g)
		w.wantEvents(cancelled, "start call end")
		w.wantEvents(lost, "start call end")
		s.awaitState(cancelled, queue.Cancelled)
		if values := s.awaitState(lost, queue.Dead).Saved.Values; len(values) > 0 {
			s.Errorf("a lost lease has saved %s", values)
		}
	})
}

func TestRow30AJobMovesAtASaveWhenItsWorkerStops(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w, g := s.worker(object{"concurrency": 4, "hook": true}), s.newGate()
		calls := []object{doOnce("a"), load("page"), until(g), save("page", 7)}
		moving := []string{s.enqueue("script", script(calls...)), s.enqueue("script", catching(calls...))}
		stays, first := s.enqueue("script", script(calls...), oneAttempt), s.enqueue("script", savingOn())
		for _, id := range append(moving, stays, first) {
			w.await("call", id)
		}
		w.signal(syscall.SIGTERM)
		s.awaitState(first, queue.Waiting) // so the handlers know of the stop
		s.cancel(first)
		s.open(g)
		w.wantExit(0)
		s.wantResult(stays, []any{w.await("once", stays).Fence, nil, nil, nil})

		for _, id := range moving {
			w.wantEvents(id, "start once call call call end")
			s.awaitState(id, queue.Waiting)
			s.wantInterruptions(id, 1)
		}
		next := s.worker(nil)
		for _, id := range moving {
			s.wantResult(id, []any{w.await("once", id).Fence, 7, nil, nil})
			s.wantNoAttemptSpent(id, w, next)
		}
	})
}

func TestRow30AJobMovesAtASaveWhenItsNodeDrains(t *testing.T) {
	testkit.Slow(t)
	eachOn(t, ownCluster, func(s *site) {
		w := s.worker(nil)
		id := s.enqueue("script", savingOn())
		w.await("call", id)
		drained := s.job(id).Holder
		s.check(nodestore.Of(s.cluster.client).DrainNodes(s.Context(), drained))
		s.eventually("another node has the job", func() bool {
			r := s.job(id)
			return r.State == queue.Active && r.Holder != drained
		})
		s.wantInterruptions(id, 1)
		s.wantNoAttemptSpent(id, w)
		s.cancel(id)
	})
}

func TestRow30AStopAfterTheGraceIsAnInterruption(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"grace_ms": 0})
		id, _ := s.running(w, "sleep")
		w.signal(syscall.SIGTERM)
		w.wantExit(0)
		s.awaitState(id, queue.Waiting)
		s.wantInterruptions(id, 1)
		s.wantNoAttemptSpent(id, w)
	})
}

// pastHalfTime runs a job with several attempts and one with a single attempt. Each saves a value,
// and after half of its timeout the same value and a new one. ok is false if the machine was too slow.
func (s *site) pastHalfTime(w *driver, timeout time.Duration) (several, single string, ok bool) {
	g, began := s.newGate(), time.Now()
	payload := script(save("same", 1), until(g), save("same", 1), save("new", 2))
	ids := []string{
		s.enqueue("script", payload, queue.JobOptions{Timeout: timeout}),
		s.enqueue("script", payload, queue.JobOptions{Timeout: timeout, MaxAttempts: 1}),
	}
	for _, id := range ids {
		s.eventually("the first save", func() bool { return len(w.events("call", id)) > 0 || s.job(id).ErrorCount > 0 })
	}
	ok = time.Since(began) < timeout/2
	time.Sleep(timeout / 2)
	s.open(g)
	for _, id := range ids {
		s.eventually("the end of job "+id, func() bool { return !s.job(id).FinishedAt.IsZero() })
	}
	return ids[0], ids[1], ok && time.Since(began) < timeout
}

func TestRow30AJobMovesAtANewValueAfterHalfOfItsTimeout(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(object{"concurrency": 2, "hook": true})
		s.wantWorking()
		var moves, stays string
		for timeout, ok := 2*time.Second, false; !ok; timeout *= 2 {
			if timeout > patience {
				s.Fatal("the jobs never end within their timeout")
			}
			moves, stays, ok = s.pastHalfTime(w, timeout)
		}
		for _, id := range []string{moves, stays} {
			s.wantResult(id, []any{nil, nil, nil, nil})
			s.wantNoAttemptSpent(id, w)
			s.wantInterruptions(id, 0)
		}
		w.wantEvents(moves, "start call call call end start call call call call end")
		w.wantEvents(stays, "start call call call call end")
	})
}

func TestRow31AJobWaitsForASignalWithoutASlot(t *testing.T) {
	each(t, func(s *site) {
		w, calls := s.worker(object{"hook": true}), []object{doOnce("a"), waitFor("go", time.Hour)}
		ids := []string{s.enqueue("script", script(calls...), oneAttempt), s.enqueue("script", catching(calls...))}
		for _, id := range ids {
			s.awaitWait(id, "go")
			if left := time.Until(s.job(id).DueAt); left > time.Hour+time.Second || left < time.Hour/2 {
				s.Errorf("the wait ends in %v, want an hour", left)
			}
		}
		for _, id := range ids {
			s.signal(id, "go", object{"card": secret})
			s.wantResult(id, []any{w.await("start", id).Fence, object{"card": secret}})
			w.wantEvents(id, "start once call end start call call end")
			s.wantNoAttemptSpent(id, w)
		}
	})
}

func TestRow31ASignalComesEarlyOrNever(t *testing.T) {
	each(t, func(s *site) {
		g := s.newGate()
		id := s.enqueue("script", script(waitFor("before", time.Hour), until(g), waitFor("during", time.Hour), waitFor("never", 50*time.Millisecond)))
		s.signal(id, "before", false)
		w := s.worker(nil)
		w.await("call", id) // it has read the signals
		s.signal(id, "during", 0)
		s.open(g)
		s.wantResult(id, []any{false, nil, 0, nil})
		s.wantNoAttemptSpent(id, w)
	})
}

func TestRow32ABadValueOrNameMakesTheJobDead(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		s.allowRefusedSaves()
		large := func(name string, size int) object { return object{"op": "save", "name": name, "size": size} }
		s.worker(nil)
		for _, tt := range []struct {
			calls []object
			cause string
		}{
			{[]object{large("culprit", 65<<10)}, "64 KiB"},
			{[]object{large("a", 40<<10), large("culprit", 40<<10)}, "64 KiB"},
			{[]object{{"op": "save", "name": "culprit", "nan": true}}, "JSON"},
			{[]object{save("culprit/", 1)}, "A-Z"},
			{[]object{load("culprit/")}, "A-Z"},
			{[]object{waitFor(`culprit"`, time.Hour)}, "A-Z"},
			{[]object{doOnce("culprit"), doOnce("culprit")}, "once"},
			{[]object{save("culprit", 1), waitFor("culprit", time.Hour)}, "a signal"},
			{[]object{waitFor("culprit", time.Millisecond), save("culprit", 1)}, "a signal"},
			{[]object{waitFor("culprit", time.Millisecond), load("culprit")}, "a signal"},
		} {
			f := s.wantDead(s.enqueue("script", script(tt.calls...)), 1)
			if text, _, _ := strings.Cut(f.Error, "\n"); !strings.Contains(text, tt.cause) || !strings.Contains(text, "culprit") {
				s.Errorf("%v: the error is %q, want the name and %q", tt.calls, text, tt.cause)
			}
		}
	})
}

func TestRow33ASignalIsRepeatedAndHasOneOutcome(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		c, id := s.client(nil), s.enqueue("script", script(waitFor("a", time.Hour), waitFor("b", time.Hour)))
		s.proxy.breakNext(2, (*exchange).lose)
		c.do("signal", object{"id": id, "name": "a", "value": object{"by": "ada"}})
		c.do("signal", object{"id": id, "name": "b"})
		if a := c.wantError("", "signal", object{"id": id, "name": "a", "value": 2}); a.Status != http.StatusConflict {
			s.Errorf("%s, want the status 409", a)
		}
		s.worker(nil)
		s.wantResult(id, []any{object{"by": "ada"}, true})
		for _, gone := range []string{id, "unknown"} {
			c.wantError("JobGone", "signal", object{"id": gone, "name": "c"})
		}
	})
}

func TestRow33AJobEndsAfterTheAnswerToItsSignalIsLost(t *testing.T) {
	each(t, func(s *site) {
		c, id := s.client(nil), s.enqueue("echo", nil)
		s.proxy.breakNext(1, func(x *exchange) {
			x.forward()
			if _, err := s.cluster.client.Cancel(s.Context(), s.queue, id); err != nil {
				s.Error(err)
			}
			x.drop()
		})
		c.wantError("OutcomeUnknown", "signal", object{"id": id, "name": "a"})
	})
}
