package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

// problems returns what "kelpie top" shows now, apart from the settings of Redis.
func (h *testCluster) problems() []overview.Problem {
	s := testkit.Must(overview.Read(h.t.Context(), h.client, time.Minute))
	return slices.DeleteFunc(s.Problems, func(p overview.Problem) bool { return p.Rule == overview.RulePersistence })
}

// looksFor yields at once, and then every 20 s for some time.
func looksFor(lasting time.Duration) func(func() bool) {
	const step = 20 * time.Second
	return func(yield func() bool) {
		for left := lasting; yield() && left > 0; left -= step {
			pass(step)
		}
	}
}

// wantProblem checks for some time that there is exactly one problem, with a key and a text.
func (h *testCluster) wantProblem(lasting time.Duration, key, text string) {
	h.t.Helper()
	for range looksFor(lasting) {
		if got := h.problems(); len(got) != 1 || got[0].Key != key || !strings.Contains(fmt.Sprint(got[0]), text) {
			h.t.Fatalf("the problems are %+v, want %s with %q", got, key, text)
		}
	}
}

func (h *testCluster) wantNoProblem(lasting time.Duration) {
	h.t.Helper()
	for range looksFor(lasting) {
		if got := h.problems(); len(got) > 0 {
			h.t.Fatalf("the problems are %+v, want none", got)
		}
	}
}

// withOneNode runs a test in virtual time beside a node with two workers.
func withOneNode(t *testing.T, handle func(context.Context, *queue.Job[[]byte]) error, test func(*testCluster)) {
	testkit.Gate(t)
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		h := newTestCluster(t)
		c := h.config("vm1")
		c.Gossip, c.Workers, c.DrainTimeout = gossipOff, 2, time.Millisecond
		c.Heartbeat, c.Silence = 2*time.Second, 4*time.Second
		h.start(c, func(n *Node) { Handle(n, raw, handle) })
		pass(5 * time.Second)
		test(h)
	})
}

func TestADrainedQueueIsAProblemUntilItsNodeIsResumed(t *testing.T) {
	withOneNode(t, func(context.Context, *queue.Job[[]byte]) error { return nil }, func(h *testCluster) {
		h.mark("vm1", nodestore.Of(h.client).DrainNodes)
		pass(10 * time.Second)
		h.enqueueRaw(40, "x", queue.JobOptions{})
		h.wantNoProblem(40 * time.Second)
		pass(25 * time.Second)
		h.wantProblem(6*time.Minute, "unserved:default", "kelpie nodes resume vm1")
		h.mark("vm1", nodestore.Of(h.client).ResumeNodes)
		h.awaitCompleted(40)
		h.wantNoProblem(0)
	})
}

func TestWorkersThatIgnoreTheirTimeoutStallTheQueue(t *testing.T) {
	hang := func(_ context.Context, j *queue.Job[[]byte]) error {
		if string(j.In) == "hang" {
			pass(8 * time.Minute)
		}
		return nil
	}
	withOneNode(t, hang, func(h *testCluster) {
		h.enqueueRaw(2, "hang", queue.JobOptions{Timeout: 5 * time.Second, Backoff: queue.Backoff{Base: time.Hour}})
		pass(time.Second)
		h.enqueueRaw(3, "x", queue.JobOptions{})
		pass(150 * time.Second)
		h.wantProblem(5*time.Minute, "stalled:default", "occupy workers on vm1")
		pass(40 * time.Second)
		h.wantNoProblem(0)
	})
}

func TestWorkersThatAreBusyWithLongJobsAreNoProblem(t *testing.T) {
	withOneNode(t, func(ctx context.Context, _ *queue.Job[[]byte]) error { <-ctx.Done(); return ctx.Err() }, func(h *testCluster) {
		h.enqueueRaw(4, "x", queue.JobOptions{Timeout: time.Hour})
		h.wantNoProblem(5 * time.Minute)
	})
}

func TestAKindThatOnlyFailsIsAProblemUntilAJobCompletes(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for way := range shopWays {
		t.Run(way, func(t *testing.T) {
			t.Parallel()
			inShop(t, way, BreakerOff, func(_ *testing.T, s *shop) {
				s.isDown.Store(true)
				s.enqueueRaw(12, "good", queue.JobOptions{MaxAttempts: 10, Backoff: queue.Backoff{Base: time.Hour}})
				s.wantNoProblem(40 * time.Second)
				pass(25 * time.Second)
				s.wantProblem(2*time.Minute, "failing:kind:raw", errDatabaseDown.Error())
				s.isDown.Store(false)
				s.enqueueRaw(1, "good", queue.JobOptions{})
				pass(11 * time.Second)
				s.wantNoProblem(0)
			})
		})
	}
}

func TestOneBadJobOrOneBadTenantIsNoFailingKind(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	inShop(t, "handlers", BreakerOff, func(_ *testing.T, s *shop) {
		often := queue.JobOptions{MaxAttempts: 100, Backoff: queue.Backoff{Base: 3 * time.Second, Max: 3 * time.Second}}
		s.enqueueRaw(1, "bad", often)
		s.wantNoProblem(80 * time.Second)
		s.enqueueRaw(3, "bad", often)
		for range 3 {
			s.enqueueRaw(1, "good", queue.JobOptions{})
			s.wantNoProblem(20 * time.Second)
		}
	})
}
