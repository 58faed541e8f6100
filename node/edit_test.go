package node

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// The node has one worker, and a handler only for the new kind. It has passed over the old one, and
// starts the first renamed jobs while the edit goes on.
func TestRenamedJobsRunInTheirOrderWhileTheirQueueWorks(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	const size, goodJobs = 3000, 30
	h := newTestCluster(t)
	var want, got []string
	var mu sync.Mutex
	for _, r := range h.client.EnqueueMany(t.Context(), slices.Repeat([]queue.Request{{Kind: "old"}}, size)) {
		testkit.Check(t, r.Err)
		want = append(want, r.ID)
	}
	c := h.config("a")
	c.Workers = 1
	h.start(c, func(n *Node) {
		Handle(n, queue.Define[[]byte]("good"), func(context.Context, *queue.Job[[]byte]) error { return nil })
		Handle(n, queue.Define[[]byte]("new"), func(_ context.Context, j *queue.Job[[]byte]) error {
			mu.Lock()
			defer mu.Unlock()
			got = append(got, j.ID)
			return nil
		})
	})
	h.enqueue("good", "")
	h.awaitCompleted(1)

	var edited int64
	left := goodJobs
	for p, err := range h.client.EditAll(t.Context(), queue.DefaultQueue, queue.Unfinished, queue.Filter{Kinds: []string{"old"}}, queue.Edit{Kind: "new"}) {
		testkit.Check(t, err)
		if edited = p.Done; left > 0 {
			left--
			h.enqueue("good", "")
		}
	}
	if edited != size {
		t.Fatalf("%d of %d jobs are edited", edited, size)
	}
	h.awaitCompleted(int64(1 + size + goodJobs - left))
	mu.Lock()
	defer mu.Unlock()
	for i := range want {
		if got[i] != want[i] {
			t.Fatalf("job %d has run as number %d", slices.Index(want, got[i]), i)
		}
	}
}
