package session

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

func TestEvictionDoesNotStopRecovery(t *testing.T) {
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, server := newOwnSpace(t, redistest.WithArgs("maxmemory-policy", "volatile-lru"))
		ctx, key, id := t.Context(), store.Of(h.client).SweeperKey(), h.enqueue("thumb", "1")
		h.Orphan("gone-1", queue.DefaultQueue, time.Millisecond)
		server.Config("maxmemory", "1")
		h.EndSession("gone-1")
		a := h.gateway("a")
		h.AwaitStalls(queue.DefaultQueue, id, 1)
		b := h.gateway("b")
		pass(3 * view.LockTTL)
		leader := testkit.Must(view.ReadLeader(ctx, h.client))
		if blocked := b.Current().lock.Stats().Blocked; blocked != "" || leader.Trouble() != "" || leader.Holder.Name != "a" {
			t.Errorf("the lock of %q is blocked: %q, %q", leader.Holder.Name, blocked, leader.Trouble())
		}

		// The lock stays behind, as if its release had failed.
		testkit.Check(t, b.stop())
		testkit.Check(t, a.stop())
		server.Config("maxmemory", "0")
		testkit.Check(t, h.rdb.Set(ctx, key, leader.Found.Value, 0).Err())
		c := h.gateway("c")
		eventually(t, patience, "the next lock has a TTL", func() bool { return c.Current().SweeperStats().Sweeping && h.rdb.PTTL(ctx, key).Val() > 0 })
	})
}
