package conformance

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestRow06AnErrorFailsTheAttempt(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(nil)
		failed := s.enqueue("fail", object{"how": "error"}, queue.JobOptions{MaxAttempts: 2})
		discarded := s.enqueue("fail", object{"how": "discard"})
		retried := s.enqueue("fail", object{"how": "retry", "ms": 3_600_000})
		snoozed := s.enqueue("fail", object{"how": "snooze", "ms": 3_600_000})

		want := "RangeError: boom"
		if s.language.isPython() {
			want = "ValueError: boom"
		}
		f := s.wantDead(failed, 2)
		if first, stack, _ := strings.Cut(f.Error, "\n"); f.Reason != queue.ReasonFailed || first != want || !strings.Contains(stack, s.language.file) {
			s.Errorf("the failure is %+v, want %q and then the stack", f, want)
		}
		w.wantEvents(failed, "start end start end")
		if starts := w.events("start", failed); starts[0].Attempt != 1 || starts[1].Attempt != 2 || starts[1].Fence <= starts[0].Fence {
			s.Errorf("the attempts are %v", starts)
		}
		if f := s.wantDead(discarded, 1); f.Reason != queue.ReasonRefused || !strings.Contains(f.Error, "boom") {
			s.Errorf("the failure of Discard is %+v", f)
		}
		for id, attempts := range map[string]int{retried: 1, snoozed: 0} {
			r := s.awaitState(id, queue.Delayed)
			if delay := r.DueAt.Sub(r.EnqueuedAt); r.Attempts != attempts || delay < time.Hour || delay > 2*time.Hour {
				s.Errorf("%s: due after %v with %d attempts spent, want an hour and %d", r.Payload, delay, r.Attempts, attempts)
			}
		}
	})
}

func TestRow07APayloadThatDoesNotFitIsDead(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(nil)
		for _, payload := range []any{object{"n": secret}, object{}, []int{1}, []byte(secret), []byte{0xff, 0}, nil} {
			id := s.enqueue("typed", payload)
			if f := s.wantDead(id, 1); f.Reason != queue.ReasonRefused {
				s.Errorf("the payload %q: the failure is %+v", payload, f)
			}
			w.wantEvents(id, "")
		}
		s.wantResult(s.enqueue("typed", object{"n": 7}), 7)
		s.wantResult(s.enqueue("typed", []byte(" {\"n\":8}\n")), 8) // arrives also in base64
		s.wantResult(s.enqueue("echo", nil), nil)
	})
}

const maxResult = 64 << 10

// The proxy fails a test in which a node refuses a settle call.
func TestRow08ABadEntrySpoilsNoBatch(t *testing.T) {
	each(t, func(s *site) {
		var bad, good []string
		for _, payload := range []object{{"what": "nan"}, {"what": "opaque"}, {"what": "cycle"}, {"what": "text", "size": maxResult - 1}} {
			bad = append(bad, s.enqueue("result", payload))
			good = append(good, s.enqueue("echo", object{"value": 1}))
		}
		largest := s.enqueue("result", object{"what": "text", "size": maxResult - len(`""`)})
		wide := s.enqueue("echo", object{"value": strings.Repeat("é", maxResult/2)}) // the limit counts bytes
		negative := s.enqueue("fail", object{"how": "retry", "ms": -5000}, queue.JobOptions{MaxAttempts: 2})
		quiet := s.enqueue("quiet", nil)
		w := s.worker(object{"concurrency": 20})

		for _, id := range append(bad, wide) {
			if f := s.wantDead(id, 1); f.Reason != queue.ReasonRefused {
				s.Errorf("%.40s: the failure is %+v", s.job(id).Payload, f)
			}
		}
		for _, id := range good {
			s.wantResult(id, 1)
			w.wantEvents(id, "start end")
		}
		s.wantResult(largest, strings.Repeat("x", maxResult-len(`""`)))
		if f := s.wantDead(negative, 2); f.Reason != queue.ReasonFailed {
			s.Errorf("after a negative delay the failure is %+v", f)
		}
		s.wantResult(quiet, nil)
		if e := s.settlement(s.lastLease(quiet)); e.Result != nil {
			s.Errorf("a task that keeps no result has sent %s", e.Result)
		}

		snoozed := s.enqueue("fail", object{"how": "snooze", "ms": -5000}, oneAttempt)
		w.awaitOutput("a second run after a negative snooze", func() bool { return len(w.events("start", snoozed)) > 1 })
	})
}

// The jobs are too many for one call, and their results too large.
func TestCallsKeepTheLimitsOfTheNode(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		s.proxy.breakRoute(routeSettle, (*exchange).hang)
		var ids []string
		for i := range 150 {
			ids = append(ids, s.enqueue("result", object{"what": "text", "size": 60_000 * (i / 110)}))
		}
		w := s.worker(object{"concurrency": len(ids)})
		// A slow worker gives jobs back. They cannot return before the proxy heals.
		var last line
		w.awaitOutput("the end of the handlers", func() bool {
			ends := slices.DeleteFunc(slices.Clone(w.output()), func(l line) bool { return l.Event != "end" })
			if len(ends) == 0 {
				return false
			}
			last = ends[len(ends)-1]
			return len(ends) == len(ids) || time.Since(last.at) > 5*time.Second
		})
		s.awaitHeartbeats(s.lastLease(last.ID), 2) // a lease lives until it is settled
		s.proxy.heal()
		for i, id := range ids {
			s.wantResult(id, strings.Repeat("x", 60_000*(i/110)))
			w.wantEvents(id, "start end")
		}
	})
}

// No result may end or block a worker, and the job has the true error.
func TestNoResultEndsAWorker(t *testing.T) {
	each(t, func(s *site) {
		w := s.worker(nil)
		pid := w.await("start", s.wantWorking()).PID
		for _, payload := range []object{{"what": "nan"}, {"what": "opaque"}, {"what": "text", "size": 3 << 20}} {
			id := s.enqueue("result", payload)
			if f := s.wantDead(id, 1); !strings.Contains(f.Error, "result") {
				s.Errorf("%v: the error does not name the result: %q", payload, f.Error)
			}
			w.wantEvents(id, "start end")
		}
		if r := s.awaitState(s.enqueue("result", object{"what": "date"}), queue.Completed); !strings.Contains(string(r.Result), `"2030-01-02`) {
			s.Errorf("a date has become %s", r.Result)
		}
		var large any = "1970670598291982290" // JavaScript would round the number
		if s.language.isPython() {
			large = json.Number("1970670598291982290")
		}
		s.wantResult(s.enqueue("echo", object{"value": large}), large)
		if now := w.await("start", s.wantWorking()).PID; now != pid {
			s.Errorf("process %d has replaced process %d", now, pid)
		}
	})
}

func TestProgressAndLogReachRedis(t *testing.T) {
	each(t, func(s *site) {
		w, g := s.worker(nil), s.newGate()
		id := s.enqueue("sleep", object{"until": g})
		s.eventually("the progress", func() bool { return s.job(id).Progress != nil })
		if p := s.job(id).Progress; p.Percent != 40 || p.Text != "sleeping" {
			s.Errorf("the progress is %+v", p)
		}
		s.awaitHeartbeats(s.lastLease(id), 3)
		s.open(g)
		s.wantOneRun(w, id)
		if log := s.job(id).Log; len(log) != 1 || log[0] != "sleeping" {
			s.Errorf("the log is %q", log)
		}
	})
}

func TestABlockedHandlerStopsNoHeartbeat(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		w := s.worker(nil)
		for ms := 1500; ms < 20_000; ms *= 2 { // a slow machine needs a longer time
			id := s.enqueue("block", object{"ms": ms})
			s.wantOneRun(w, id)
			if s.heartbeats(s.lastLease(id), w.await("start", id).at, w.await("end", id).at) >= 6 {
				return
			}
		}
		s.Error("too few heartbeats came while the handler was blocked")
	})
}

func TestRow46AWaitForAJobOfTheSameSlotsWarnsAndEndsAtAStop(t *testing.T) {
	each(t, func(s *site) {
		const warning = "which needs the same slots"
		w := s.worker(object{"concurrency": 2})
		s.wantResult(s.enqueue("waits", object{"id": s.enqueue("echo", object{"value": 1})}), 1)

		never := s.enqueue("echo", nil, queue.JobOptions{Delay: time.Hour})
		id := s.enqueue("waits", object{"id": never})
		w.await("start", id)
		s.cancel(id)
		w.await("end", id)
		s.awaitState(id, queue.Cancelled)
		if n := strings.Count(w.logText(), warning); n != 1 {
			s.Errorf("the log has %d warnings, want 1", n)
		}
	})
}
