package node

import (
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// neverCompleted returns OthersDoBetter for each listed taker.
func (m *team) neverCompleted() map[string]bool {
	listed := map[string]bool{}
	for _, n := range testkit.Must(nodestore.Of(m.client).Nodes(m.t.Context())) {
		for _, k := range n.NeverCompleted {
			name, _, _ := strings.Cut(cmp.Or(k.Worker, n.Name), ":")
			listed[name] = listed[name] || k.OthersDoBetter
		}
	}
	return listed
}

func (m *team) wantNeverCompleted(when string, want map[string]bool) {
	m.t.Helper()
	if got := m.neverCompleted(); !maps.Equal(got, want) {
		m.t.Errorf("%s: got %v, want %v", when, got, want)
	}
}

// trickle enqueues two jobs a second for a minute. It draws the payloads: takers take turns, so a
// fixed order can give all bad jobs to one.
func (m *team) trickle(payloads ...string) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 120 {
		m.enqueueRaw(1, payloads[random.IntN(len(payloads))], queue.JobOptions{MaxAttempts: 1})
		pass(500 * time.Millisecond)
	}
}

func TestNeverCompletedShowsABadReleaseOnMostTakers(t *testing.T) {
	inEachTeam(t, func(_ *testing.T, m *team) {
		m.setFault("a", "fails")
		m.setFault("b", "fails")
		m.trickle("200ms")
		m.wantNeverCompleted("two of three fail", map[string]bool{"a": true, "b": true})
		m.setFault("a", "")
		m.setFault("b", "")
		m.trickle("200ms", "200ms", "bad")
		m.wantNeverCompleted("one tenant fails", nil)
	})
}

func TestNeverCompletedBlamesNobodyForBadJobs(t *testing.T) {
	inEachTeam(t, func(t *testing.T, m *team) {
		m.enqueueRaw(1, "bad", queue.JobOptions{MaxAttempts: 1})
		pass(3 * time.Second)
		if got := m.neverCompleted(); len(got) != 1 || got["a"] || got["b"] || got["c"] {
			t.Errorf("after the first failure: got %v, want one taker and no blame", got)
		}
		pass(30 * time.Second)
		m.wantNeverCompleted("no further job", nil)
		m.trickle("bad")
		m.wantNeverCompleted("all jobs fail", nil)
	})
}

// A rollout of settings only reloads the nodes, so what the former program has completed proves nothing.
func TestNeverCompletedShowsABadHandlerAfterAReload(t *testing.T) {
	testkit.Gate(t)
	inFleet(t, 1, func(_ *testing.T, f *testFleet) {
		m := &team{testFleet: f, mode: BreakerHalf}
		start := func(name string) *started {
			return f.start(m.configOf(name), func(n *Node) {
				Handle(n, raw, func(context.Context, *queue.Job[[]byte]) error { return nil })
			})
		}
		a, _ := start("a"), start("b")
		reload := func(result error) {
			handler := func(context.Context, *jobrun.Claim) error { return result }
			testkit.Check(f.t, a.reload(a.cfg.Settings(), map[string]jobrun.Handler{raw.Name(): handler}))
		}
		m.trickle("any")
		reload(errDiskFull)
		m.trickle("any")
		m.wantNeverCompleted("the new handler fails", map[string]bool{"a": true})
		reload(nil)
		m.trickle("any")
		m.wantNeverCompleted("the next one works", nil)
	})
}
