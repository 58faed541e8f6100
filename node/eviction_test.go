package node

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/internal/view"
	"github.com/kelpiehq/kelpie/queue"
)

func TestEvictionDoesNotStopRetention(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, server := newOwnTestCluster(t, redistest.WithArgs("maxmemory-policy", "volatile-lru"))
		server.Config("maxmemory", "8mb")
		for range 160 {
			h.enqueue("raw", "1", queue.JobOptions{Retention: 5 * time.Second})
		}
		h.start(h.config("a"), func(n *Node) {
			n.handle("raw", func(_ context.Context, c *queue.Claim) error { return c.SetResult([]byte(strings.Repeat("1", 60_000))) })
		})
		eventually(t, patience, "retention has deleted all jobs", func() bool { return h.completed() == 160 && h.queue("default").Completed == 0 })
		h.enqueue("raw", "1")
	})
}

func TestEvictionDoesNotStopRecovery(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, server := newOwnTestCluster(t, redistest.WithArgs("maxmemory-policy", "volatile-lru"))
		ctx, key, id := t.Context(), h.client.Store().SweeperKey(), h.enqueue("thumb", "1")
		h.orphan("gone-1", queue.DefaultQueue, time.Millisecond)
		server.Config("maxmemory", "1")
		h.endSession("gone-1")
		a := h.gateway("a")
		h.awaitStalls(queue.DefaultQueue, id, 1)
		b := h.gateway("b")
		pass(3 * view.LockTTL)
		leader := testkit.Must(view.ReadLeader(ctx, h.client))
		if blocked := b.session.Load().lock.Stats().Blocked; blocked != "" || leader.Trouble() != "" || leader.Holder.Name != "a" {
			t.Errorf("the lock of %q is blocked: %q, %q", leader.Holder.Name, blocked, leader.Trouble())
		}

		// The lock stays behind, as if its release had failed.
		testkit.Check(t, b.stop())
		testkit.Check(t, a.stop())
		server.Config("maxmemory", "0")
		testkit.Check(t, h.rdb.Set(ctx, key, leader.Found.Value, 0).Err())
		h.gateway("c")
		eventually(t, patience, "the next lock has a TTL", func() bool { return h.sweeper() == "c" && h.rdb.PTTL(ctx, key).Val() > 0 })
	})
}
