package conformance

import (
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// A healthy job has run during two crashes. During its third run, a new job crashes the worker.
func TestRow16ACrashIsNotChargedToASuspectBesideItsCause(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		g := s.newGate()
		healthy := s.enqueue("sleep", object{"until": g})
		s.makeSuspects(map[string]string{"sleep": healthy})
		// All polls go to one node, because a node knows only the leases that it has given out.
		w := s.worker(object{"concurrency": 2, "lease_ms": 2000, "api": s.proxy.urls[0]})
		w.await("start", healthy)
		s.wantCrash()
		if s.language.isPython() { // the healthy job may run in another child
			w.signal(syscall.SIGKILL)
		}
		s.eventually("the third crash", func() bool { return s.job(healthy).Stalls >= 3 })
		if r := s.job(healthy); r.State == queue.Dead || r.Attempts != 0 {
			s.Fatalf("the healthy job is %s with %d attempts spent", r.State, r.Attempts)
		}
		s.open(g)
		s.worker(nil)
		s.awaitState(healthy, queue.Completed)
	})
}

// Two of 60 rows crash the process. The second starts late, when the neighbors of the first are suspects.
func TestRow48TwoCrashingRowsMakeNoNeighborDead(t *testing.T) {
	testkit.Slow(t)
	eachOf(t, language.isNode, func(s *site) {
		requests := make([]queue.Request, 60)
		for n := range requests {
			requests[n] = s.request("many", object{"n": n, "do": map[int]string{0: "crash", 45: "crash"}[n]}, queue.JobOptions{})
		}
		ids := s.store(requests)
		isOver := func() bool { q := s.counts(); return q.Waiting+q.Delayed+q.Active == 0 }
		for lives := 0; !isOver(); lives++ {
			if lives > 2*8 {
				s.Fatalf("two jobs have crashed %d workers", lives)
			}
			w := s.worker(object{"many": true, "concurrency": 30, "lease_ms": 2000, "api": s.proxy.urls[0]})
			s.eventually("a crash, or the end of all jobs", func() bool {
				for _, id := range []string{ids[0], ids[45]} { // skip the delay after a crash
					if r := s.job(id); r.State == queue.Delayed && r.Stalls > 2 {
						_, _ = s.cluster.client.Reschedule(s.Context(), s.queue, id, 0, time.Time{}) // it may be due by now
					}
				}
				return isClosed(w.exited) || isOver()
			})
			s.eventually("the leases of the crashed worker have ended", func() bool { return s.counts().Active == 0 })
		}
		for n, id := range ids {
			r, isPoison := s.job(id), n == 0 || n == 45
			if isPoison {
				s.Logf("row %d is %s after %d crashes", n, r.State, r.Stalls)
			}
			if (r.State == queue.Dead) != isPoison {
				s.Errorf("row %d is %s after %d crashes", n, r.State, r.Stalls)
			}
		}
	})
}
