package node

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
)

func TestAFullWorkerStaysListedThroughTheStopOfItsNode(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		h := newTestCluster(t)
		a, b := h.gateway("a"), h.gateway("b")
		var claims []*jobrun.Claim
		for _, n := range []*started{a, a, b} {
			h.enqueue("thumb", "1")
			claims = append(claims, n.Lease(t, func(r *pull.Request) {
				r.Worker, r.Slots, r.Durable, r.Silence = "web:7", 3, true, 10*time.Second
			})...)
		}
		want := func(when, text string) {
			t.Helper()
			for range 30 {
				for _, c := range claims {
					b.Beat(t, c)
				}
				pass(time.Second)
			}
			workers := view.PullWorkers(testkit.Must(nodestore.Of(h.client).Nodes(t.Context())))
			if got := view.WorkersText(workers); got != text || len(workers) > 0 && workers[0].LastCallAge() > 3*time.Second {
				t.Errorf("%s: %s: %+v", when, got, workers)
			}
		}
		want("with heartbeats only", "1 pull worker with 3 of 3 slots busy")
		testkit.Check(t, a.stop())
		want("after the stop", "1 pull worker with 3 of 3 slots busy")
		b.Settle(t, claims[2], nil)
		claims = claims[:2]
		want("with leases of the stopped node only", "1 pull worker with 2 of 3 slots busy")
		claims = nil
		want("after its death", "0 pull workers with 0 of 0 slots busy")
	})
}
