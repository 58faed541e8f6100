package conformance

import (
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

const newNode = 0 // of a mixed cluster

// eachMixed runs a test for each language, with one new node and two of release 1.4.
func eachMixed(t *testing.T, test func(*site)) {
	testkit.Slow(t)
	binary := os.Getenv("KELPIE_TEST_BINARY_1_4")
	if binary == "" {
		t.Skip("KELPIE_TEST_BINARY_1_4 is not set: run make test-clients")
	}
	t.Parallel()
	c := ownCluster(t)
	c.binary = binary
	for i := newNode + 1; i < nodes; i++ {
		c.stop(t, i)
		c.start(t, i)
	}
	runEach(t, languages, func(*testing.T) *cluster { return c }, func(s *site) {
		s.proxy.handle(passMixed)
		test(s)
	})
}

// passMixed lets an old node refuse a call.
func passMixed(x *exchange) { x.spoiled = x.node != newNode; x.pass() }

// oldNodes returns the settings of a driver that knows no new node.
func (s *site) oldNodes() object {
	return object{"api": strings.Join(s.proxy.urls[newNode+1:], ","), "hook": true}
}

func TestRow34AJobCompletesBesideOldNodes(t *testing.T) {
	eachMixed(t, func(s *site) {
		s.proxy.handle(func(x *exchange) {
			if x.node == newNode && x.route == routePoll {
				x.drop() // the leases come from old nodes
			}
			passMixed(x)
		})
		w, id := s.worker(object{"hook": true}), s.enqueue("script", script(doOnce("a"), save("b", 2), waitFor("go", time.Hour), load("b")))
		s.awaitWait(id, "go")
		s.client(nil).do("signal", object{"id": id, "name": "go"})
		s.wantResult(id, []any{w.await("start", id).Fence, nil, true, 2})
		w.wantEvents(id, "start once call call end start call call call call end")
		s.wantNoAttemptSpent(id, w)
	})
}

func TestRow34WithOnlyOldNodesAJobWaitsAndSpendsNoAttempt(t *testing.T) {
	eachMixed(t, func(s *site) {
		old := s.worker(s.oldNodes())
		ids := []string{s.enqueue("script", catching(doOnce("a")), oneAttempt), s.enqueue("script", script(save("a", 1)))}
		for _, id := range ids {
			s.eventually("a second start", func() bool { return len(old.events("end", id)) >= 2 })
		}
		old.signal(syscall.SIGTERM)
		old.wantExit(0)
		w := s.worker(nil)
		s.wantResult(ids[0], []any{w.await("once", ids[0]).Fence})
		s.wantResult(ids[1], []any{nil})
		for _, id := range ids {
			s.wantNoAttemptSpent(id, old, w)
			if calls := append(old.events("once", id), old.events("call", id)...); len(calls) > 0 {
				s.Errorf("job %s has gone on without its values: %v", id, calls)
			}
		}
	})
}

// takeAway makes the new node unreachable.
func takeAway(x *exchange) {
	if x.node == newNode {
		x.drop()
	}
	passMixed(x)
}

func TestRow34AWaitIsAShortSnoozeWhileTheNewNodeIsAway(t *testing.T) {
	eachMixed(t, func(s *site) {
		w, g := s.worker(object{"hook": true}), s.newGate()
		id := s.enqueue("script", script(load("a"), until(g), waitFor("go", time.Hour)))
		w.await("call", id)
		s.proxy.handle(takeAway)
		s.open(g)
		s.eventually("a second start", func() bool { return len(w.events("end", id)) >= 2 })
		s.proxy.handle(passMixed)
		s.awaitWait(id, "go")
		s.signal(id, "go", nil)
		s.wantResult(id, []any{nil, nil, true})
		s.wantNoAttemptSpent(id, w)
	})
}

func TestRow34AStopReleasesAJobAtAnOldNode(t *testing.T) {
	eachMixed(t, func(s *site) {
		s.proxy.handle(func(x *exchange) {
			if x.node != newNode && x.route == routePoll {
				x.drop() // the lease comes from the new node
			}
			passMixed(x)
		})
		w := s.worker(object{"grace_ms": 0})
		id, _ := s.running(w, "sleep")
		s.proxy.handle(takeAway)
		w.signal(syscall.SIGTERM)
		w.wantExit(0)
		s.proxy.await("a refusal", routeSettle, func(c call) bool { return c.status == http.StatusUnprocessableEntity })
		s.awaitState(id, queue.Waiting)
		s.wantNoAttemptSpent(id, w)
	})
}

func TestRow34AJobFromAnOldNodeIsReleasedWithoutARefusal(t *testing.T) {
	eachMixed(t, func(s *site) {
		s.proxy.heal() // a refusal fails the test
		settings := s.oldNodes()
		settings["grace_ms"] = 0
		w := s.worker(settings)
		id, _ := s.running(w, "sleep")
		w.signal(syscall.SIGTERM)
		w.wantExit(0)
		s.awaitState(id, queue.Waiting)
		s.wantNoAttemptSpent(id, w)
	})
}

func TestRow34OldNodesTakeNoSignal(t *testing.T) {
	eachMixed(t, func(s *site) {
		settings := s.oldNodes()
		settings["retry_ms"] = 1000
		c := s.client(settings)
		if a := c.wantError("Unavailable", "signal", object{"id": s.enqueue("echo", nil), "name": "go"}); !strings.Contains(a.Message, "1.5") {
			s.Errorf("%s, want the release that takes signals", a)
		}
	})
}
