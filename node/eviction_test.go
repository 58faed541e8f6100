package node

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

func TestEvictionDoesNotStopRetention(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	virtual.Test(t, func(t *testing.T) {
		h, server := newOwnTestCluster(t, redistest.WithArgs("maxmemory-policy", "volatile-lru"))
		server.Config("maxmemory", "8mb")
		for range 160 {
			h.enqueue("raw", "1", queue.JobOptions{Retention: 5 * time.Second})
		}
		h.start(h.config("a"), func(n *Node) {
			n.handle("raw", func(_ context.Context, c *jobrun.Claim) error {
				return c.SetResult([]byte(strings.Repeat("1", 60_000)))
			})
		})
		eventually(t, patience, "retention has deleted all jobs", func() bool { return h.completed() == 160 && h.queue("default").Completed == 0 })
		h.enqueue("raw", "1")
	})
}
