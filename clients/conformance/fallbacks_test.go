package conformance

import (
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// ignorantOf answers like a node of release 1.4 that does not know a word. It misspells the word,
// so the refusal is that of a real node.
func ignorantOf(word string) func(*exchange) {
	return func(x *exchange) {
		x.spoiled = true
		x.body = strings.ReplaceAll(x.body, `"`+word+`"`, `"misspelt"`)
		x.forward()
		x.send(strings.ReplaceAll(x.answer, "misspelt", word))
	}
}

func isSpoiled(c call) bool { return strings.Contains(c.body, "misspelt") }

// wantFewRefusals checks that a client has met a refusal, and remembers it for that node.
func (s *site) wantFewRefusals(route string) {
	s.Helper()
	if n := len(slices.DeleteFunc(s.proxy.all(route), func(c call) bool { return !isSpoiled(c) })); n == 0 || n > nodes {
		s.Errorf("the nodes have refused %d calls, want 1 to %d", n, nodes)
	}
}

func TestRow18AnOldNodeIsNotAskedAhead(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		s.proxy.handle(ignorantOf("ahead"))
		w := s.worker(nil)
		s.eventually("a poll that asks ahead", func() bool {
			s.wantUnharmed(s.store(s.echoes(warmUp)), w)
			return slices.ContainsFunc(s.proxy.all(routePoll), isSpoiled)
		})
		s.wantUnharmed(s.store(s.echoes(warmUp)), w)
		s.wantFewRefusals(routePoll)
		for _, c := range s.proxy.all(routePoll) {
			if p := c.poll(); !isSpoiled(c) && (p.Max > 1 || !p.Durable) {
				s.Fatalf("a worker with one slot has sent the poll %s", c.body)
			}
		}
	})
}

func TestRow18AWorkerWithManyKindsLeavesOtherKindsAlone(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		foreign := s.enqueue("foreign", nil, oneAttempt)
		s.worker(object{"more_kinds": 120})
		s.wantWorking()
		if len(s.leases(foreign)) > 0 {
			s.Error("the worker has taken a job of another kind")
		}

		s.proxy.breakIf(func(c call) bool { return c.route == routePoll && len(c.poll().Kinds) > 100 }, func(x *exchange) {
			x.reply(422, "application/problem+json", tooManyKinds)
		})
		s.wantWorking() // ends the open poll
		s.proxy.await("a snooze", routeSettle, func(c call) bool { return strings.Contains(c.body, `"snoozed"`) })
		s.wantWorking()
		if r := s.job(foreign); r.ErrorCount > 0 || !r.FinishedAt.IsZero() {
			s.Errorf("the job of another kind is %s: %+v", r.State, r.Errors)
		}
	})
}

// tooManyKinds is the answer of release 1.4.
const tooManyKinds = `{"type":"/problems/bad-input","title":"The request is wrong","status":422,"detail":"kinds: expected array length <= 100",` +
	`"errors":[{"location":"body.kinds","message":"kinds: expected array length <= 100"}],"request_id":"1"}`

func TestRow19AtAnOldNodeTheLeaseOfACrashedChildExpires(t *testing.T) {
	testkit.Slow(t)
	eachOf(t, language.isPython, func(s *site) {
		s.proxy.handle(ignorantOf("crashed"))
		s.worker(object{"lease_ms": 3000})
		s.wantCrash()
		s.wantFewRefusals(routeSettle)
		s.wantWorking()
	})
}

func TestRow28AnOldNodeGetsSingleEnqueues(t *testing.T) {
	testkit.Slow(t)
	each(t, func(s *site) {
		s.proxy.handle(slowly(ignorantOf("idempotency_key")))
		c, jobs := s.client(nil), numbered()
		for round := 1; round <= nodes+1; round++ {
			s.wantOwnJobs(c.do("enqueue_each", object{"jobs": jobs}), jobs)
			s.wantEnqueued(round * callers)
		}
		s.wantFewRefusals(routeMany)
	})
}
