package node

import (
	"context"
	"slices"
	"testing"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// startOneWorker starts a node with one worker, which calls ran for each job of one kind.
func (h *testCluster) startOneWorker(kind string, ran func(id string)) *started {
	c := h.config(kind)
	c.Workers, c.Log = 1, c.Log.Level(zerolog.WarnLevel)
	return h.start(c, func(n *Node) {
		Handle(n, queue.Define[[]byte](kind), func(_ context.Context, j *queue.Job[[]byte]) error {
			ran(j.ID)
			return nil
		})
	})
}

func TestJobsAreRenamedWhileTheirQueueWorksAndThenRunInTheirOrder(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	const size = 3000
	h := newTestCluster(t)
	stored := h.client.EnqueueMany(t.Context(), slices.Repeat([]queue.Request{{Kind: "old"}}, size))
	other := h.startOneWorker("other", func(string) {})
	runOther := func() { // the node must pass over all jobs for it
		before := h.completed()
		h.enqueue("other", "")
		h.awaitCompleted(before + 1)
	}
	runOther()

	var edited int64
	old := queue.Filter{Kinds: []string{"old"}}
	for p, err := range h.client.EditAll(t.Context(), queue.DefaultQueue, queue.Unfinished, old, queue.Edit{Kind: "new"}) {
		testkit.Check(t, err)
		if p.Done/500 > edited/500 {
			runOther()
		}
		edited = p.Done
	}
	if edited != size {
		t.Fatalf("%d of %d jobs are edited", edited, size)
	}
	testkit.Check(t, other.stop())

	ran := make(chan string, 2*size)
	h.startOneWorker("new", func(id string) { ran <- id })
	for i, r := range stored {
		eventually(t, patience, "the next job runs", func() bool { return len(ran) > 0 })
		if id := <-ran; id != r.ID {
			t.Fatalf("job %s has run as number %d, in place of %s", id, i, r.ID)
		}
	}
}
