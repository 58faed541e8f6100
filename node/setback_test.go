package node

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testpull"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual/redisclock"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

// afterSetBack is how soon work must go on.
const afterSetBack = 15 * time.Second

// forEachSetBack runs a test with several differences between the clocks of the old and the new master.
func forEachSetBack(t *testing.T, test func(t *testing.T, back time.Duration)) {
	t.Parallel()
	for _, back := range []time.Duration{50 * time.Second, time.Hour} {
		t.Run(back.String(), func(t *testing.T) {
			t.Parallel()
			virtual.Only(t, func(t *testing.T) { test(t, back) })
		})
	}
}

func TestRatesGoOnAfterTheClockWasSetBack(t *testing.T) {
	testkit.Gate(t)
	forEachSetBack(t, func(t *testing.T, back time.Duration) {
		h := newTestCluster(t)
		h.trio(order{})
		testkit.Check(t, h.client.SetLimits(t.Context(), queue.DefaultQueue, queue.Limits{Rate: &queue.Rate{Jobs: 2}, GroupRate: &queue.Rate{Jobs: 1}}))
		h.doMany(10, work{}, queue.JobOptions{Group: "g"})
		pass(2 * time.Second)
		redisclock.Jump(-back)
		pass(afterSetBack)
		if got := h.completed(); got != 10 {
			t.Errorf("%d of 10 jobs have completed", got)
		}
	})
}

// A pass saves the flow before it enqueues, so a failover can lose the enqueue. Only a scan finds that.
func TestAFlowIsScannedAfterTheClockWasSetBack(t *testing.T) {
	testkit.Gate(t)
	forEachSetBack(t, func(t *testing.T, back time.Duration) {
		h := newTestCluster(t)
		h.trio(order{})
		testkit.Must(flow.Start(t.Context(), h.client, flow.Flow{Steps: []flow.Step{flow.Job("a", workKind, work{}, queue.JobOptions{Queue: "other"})}}))
		eventually(t, patience, "its job waits", func() bool { return h.rdb.HLen(t.Context(), store.Of(h.client).Key("other", "jobs")).Val() == 1 })
		testkit.Check(t, h.rdb.Del(t.Context(), store.Of(h.client).Key("other", "jobs"), store.Of(h.client).Key("other", "fifo")).Err())
		redisclock.Jump(-back)
		pass(afterSetBack)
		if got := h.queue("other").Waiting; got != 1 {
			t.Errorf("%d jobs wait, want the lost one", got)
		}
	})
}

func TestASilentWorkerLosesItsJobAfterTheClockWasSetBack(t *testing.T) {
	forEachSetBack(t, func(t *testing.T, back time.Duration) {
		h := newTestCluster(t)
		id := h.do(work{}, queue.JobOptions{Timeout: time.Hour})
		testpull.Jobs{T: t, Client: h.client}.Orphan("gone-1", queue.DefaultQueue, 8*time.Second)
		redisclock.Jump(-back)
		h.startWorking(h.config("a"))
		pass(7 * time.Second)
		if len(h.ledger.starts(id)) > 0 {
			t.Error("the worker has lost its job too early")
		}
		pass(afterSetBack)
		if len(h.ledger.starts(id)) != 1 {
			t.Errorf("the job has not started again: %+v", h.job(id))
		}
	})
}
