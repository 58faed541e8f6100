package node

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAJobMovesAtItsNextSave(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	var items atomic.Int64
	var runsOn atomic.Value
	start := func(name string) *started {
		c := h.config(name)
		c.DrainTimeout = time.Hour
		return h.start(c, func(n *Node) {
			Handle(n, queue.Define[int]("export"), func(ctx context.Context, j *queue.Job[int]) error {
				var item int64
				_, err := j.Load(ctx, "item", &item)
				for runsOn.Store(name); err == nil && name != "last"; item++ {
					if before := items.Add(1) - 1; before != item {
						t.Errorf("%s runs item %d after %d items", name, item, before)
					}
					sleep(ctx, time.Millisecond)
					err = j.Save(ctx, "item", item+1)
				}
				return err
			})
		})
	}
	runs := func(name string) {
		eventually(t, patience, name+" runs the job", func() bool { return runsOn.Load() == name })
	}
	id := h.enqueue("export", "0", queue.JobOptions{Retention: time.Hour})
	start("drained")
	runs("drained")
	stopped := start("stopped")
	h.mark("drained", h.client.DrainNodes)
	runs("stopped")
	start("last")
	testkit.Check(t, stopped.stop())
	eventually(t, patience, "the job has completed", func() bool { return h.completed() == 1 })
	if r := h.job(id); r.Attempts != 0 || r.ErrorCount != 0 || len(r.Interruptions) != 2 {
		t.Errorf("%d attempts spent, errors %v, interruptions %v", r.Attempts, r.Errors, r.Interruptions)
	}
}
