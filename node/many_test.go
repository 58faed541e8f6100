package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

type rawJobs = []*queue.Job[[]byte]

// manyNode has twice the slots of one call.
func (h *testCluster) manyNode(name string, m Many, call func(context.Context, rawJobs) error) *started {
	c := h.config(name)
	c.Workers, c.Gossip, c.Heartbeat = 2*m.Size, gossipOff, 100*time.Millisecond
	n := h.start(c, func(n *Node) { HandleMany(n, raw, m, call) })
	eventually(h.t, patience, "it is ready", func() bool { return n.ready() == nil })
	return n
}

func TestManyABacklogFillsTheCalls(t *testing.T) {
	t.Parallel()
	h, jobs := newTestCluster(t), sized(10_000)
	h.enqueueRaw(jobs, "", queue.JobOptions{})
	var calls atomic.Int64
	h.manyNode("a", Many{Size: 100, Wait: time.Second}, func(context.Context, rawJobs) error { calls.Add(1); return nil })
	h.awaitCompleted(int64(jobs))
	t.Logf("%d jobs in %d calls", jobs, calls.Load())
	if calls.Load() > int64(jobs)/80 {
		t.Errorf("%d jobs took %d calls", jobs, calls.Load())
	}
}

func TestManyCallsFitTheSlots(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	h.enqueueRaw(9, "", queue.JobOptions{})
	c := h.config("a")
	c.Gossip, c.KindMax = gossipOff, map[string]int{"raw": 3}
	h.start(c, func(n *Node) {
		HandleMany(n, raw, Many{Size: 100, Wait: time.Minute}, func(context.Context, rawJobs) error { return nil })
	})
	h.awaitCompleted(9)
}

func TestManyRefusesBadSettings(t *testing.T) {
	t.Parallel()
	for m, want := range map[Many]string{{Size: 1}: "2 to 1000", {Size: 1001}: "2 to 1000", {Size: 2, Wait: time.Hour}: "0 to 1m"} {
		n := testkit.Must(New(Config{Redis: "redis://127.0.0.1:1"}))
		HandleMany(n, raw, m, func(context.Context, rawJobs) error { return nil })
		if err := n.Check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v", m, err)
		}
	}
}

func TestManyAStopStartsTheCall(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newTestCluster(t)
		n := h.manyNode("a", Many{Size: 10, Wait: time.Minute}, func(context.Context, rawJobs) error { return nil })
		h.enqueueRaw(3, "", queue.JobOptions{})
		eventually(t, patience, "the jobs wait in the list", func() bool { return n.pool.Running() == 3 })
		pass(100 * time.Millisecond)
		testkit.Check(t, n.stop())
		if q := h.queue("default"); q.Totals.Completed != 3 {
			t.Errorf("%d of 3 jobs have completed", q.Totals.Completed)
		}
	})
}

func TestManyOneFailedCallIsOneFailure(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newTestCluster(t)
		h.enqueueRaw(100, "", retryNever)
		n := h.manyNode("a", Many{Size: 100, Wait: time.Minute}, func(context.Context, rawJobs) error { return errDiskFull })
		h.awaitOneFailure(n, "", "a", 100)
	})
}

func TestManyOneFailedCallOfAPullWorkerIsOneFailure(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h := newTestCluster(t)
		c := h.config("a")
		c.Workers, c.Gossip = NoWorkers, gossipOff
		n := h.start(c, func(*Node) {})
		eventually(t, patience, "it is ready", func() bool { return n.ready() == nil })
		h.enqueueRaw(20, "", retryNever)
		request := pull.Request{Queues: []string{"default"}, Kinds: []string{"raw"}, Max: 20, Wait: patience, Silence: time.Minute, Worker: "w"}
		claims := testkit.Must(n.sessions.Leases().Lease(t.Context(), request))
		for _, c := range claims {
			testkit.Must(n.sessions.Leases().Settle(t.Context(), []pull.Settlement{{Lease: pull.LeaseOf(c), Err: errDiskFull, Call: "one"}}))
		}
		h.awaitOneFailure(n, "w", blame.Worker("w"), 20)
	})
}

func (h *testCluster) awaitOneFailure(n *started, worker string, taker blame.Taker, jobs int64) {
	eventually(h.t, patience, "all jobs have failed", func() bool { return h.queue("default").Delayed == jobs })
	pass(2 * time.Second) // more than one failure would be in Redis by now
	if points := h.streakOf(taker).Points; points > blame.ErrorPoints || n.breakerOf(worker).Open {
		h.t.Errorf("%d points; %+v", points, n.breakerOf(worker))
	}
}

func TestManyANodeThatFailsEveryCallIsLeftOut(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, m := newTestCluster(t), Many{Size: 10}
		sick := h.manyNode("sick", m, func(context.Context, rawJobs) error { return errDiskFull })
		for _, name := range []string{"a", "b"} {
			h.manyNode(name, m, func(context.Context, rawJobs) error { pass(50 * time.Millisecond); return nil })
		}
		h.enqueueRaw(1000, "", queue.JobOptions{Backoff: quickRetry})
		sick.awaitOpen(t, "", true)
		h.awaitCompleted(1000)
	})
}

// Bad jobs fail their neighbors, so healthy nodes have rows of failed calls too.
func TestProtectionsHarmNoNeighborOfABadJob(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		h, jobs := newTestCluster(t), sized(50)*200
		for range jobs / 200 {
			h.enqueueRaw(1, "bad", queue.JobOptions{})
			h.enqueueRaw(199, "", queue.JobOptions{})
		}
		var done sync.Map
		var nodes []*started
		for i := range 3 {
			nodes = append(nodes, h.manyNode(fmt.Sprint("n", i), Many{Size: 100}, func(_ context.Context, jobs rawJobs) error {
				pass(20 * time.Millisecond)
				if slices.ContainsFunc(jobs, func(j *queue.Job[[]byte]) bool { return len(j.In) > 0 }) {
					return errors.New("a row is bad")
				}
				for _, j := range jobs {
					done.Store(j.ID, true)
				}
				return nil
			}))
		}
		began, pauses, isOpen := time.Now(), 0, map[*started]bool{}
		for q := h.queue("default"); q.Dead+q.Totals.Completed < int64(jobs); q = h.queue("default") {
			if time.Since(began) > time.Minute {
				t.Fatalf("jobs are still open: %+v", q)
			}
			for _, n := range nodes {
				was := isOpen[n]
				isOpen[n] = n.breakerOf("").Open
				if isOpen[n] && !was {
					pauses++
				}
			}
			pass(20 * time.Millisecond)
		}
		dead := 0
		for r, err := range h.client.Jobs(t.Context(), "default", queue.Dead) {
			dead++
			if _, isDone := done.Load(r.ID); err != nil || isDone || string(h.job(r.ID).Payload) != "bad" {
				t.Fatalf("the healthy job %s is dead: %v", r.ID, err)
			}
		}
		t.Logf("%d jobs, %d dead, %d pauses of healthy nodes, %v", jobs, dead, pauses, time.Since(began))
		if dead != jobs/200 {
			t.Errorf("%d jobs are dead, want %d", dead, jobs/200)
		}
	})
}
