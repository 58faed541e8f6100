package conformance

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

var twoQuickAttempts = queue.JobOptions{MaxAttempts: 2, Backoff: queue.Backoff{Growth: queue.Constant, Base: time.Millisecond}}

// oneCall stores ten jobs, of which the first ones do what is named, and starts a worker that has ten slots.
func (s *site) oneCall(do ...string) []string {
	var requests []queue.Request
	for n, what := range slices.Concat(do, make([]string, 10-len(do))) {
		requests = append(requests, s.request("many", object{"n": n, "do": what}, twoQuickAttempts))
	}
	ids := s.store(requests)
	s.worker(object{"many": true, "concurrency": 10})
	return ids
}

func TestRow48EachJobOfACallHasItsOutcome(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		ids := s.oneCall("", "discard", "fail")
		s.wantDead(ids[1], 1)
		s.wantDead(ids[2], 2)
		for _, n := range []int{0, 3, 9} {
			s.wantResult(ids[n], object{"n": n, "of": 10})
		}
	})
}

func TestRow48AFailedCallCountsOnceAndMakesNoNeighborDead(t *testing.T) {
	testkit.Slow(t)
	for _, do := range []string{"fail-call", "discard-call", "short"} {
		t.Run(do, func(t *testing.T) {
			each(t, func(s *site) {
				ids := s.oneCall(do)
				s.wantDead(ids[0], 2)
				for n, id := range ids[1:] {
					if r := s.wantResult(id, object{"n": n + 1, "of": 1}); r.ErrorCount != 1 {
						s.Errorf("job %d has %d errors", n+1, r.ErrorCount)
					}
				}
				failures := map[string]int{}
				for _, c := range s.proxy.all(routeSettle) {
					failures[c.callID] += strings.Count(c.body, `"outcome":"failed"`)
				}
				for id, n := range failures {
					if id != "" && n == len(ids) {
						return
					}
				}
				s.Errorf("the failures by their Kelpie-Call: %v", failures)
			})
		})
	}
}
