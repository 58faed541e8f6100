package queue_test

import (
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// The list is otherwise emptied only when no flow is left, which a busy installation never sees.
func TestARemovedQueueLeavesTheQueuesOfFlows(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	c := testkit.Must(queue.New(redistest.Dedicated(t).Client(t), queue.Options{}))
	defer c.Close()
	for _, name := range []string{"old", "kept"} {
		d := testkit.Must(flows.NewDraft(c, "", 0))
		testkit.Check(t, d.Step(ctx, flows.Definition{Name: "s", Request: queue.Request{Kind: "k", JobOptions: queue.JobOptions{Queue: name}}}))
		testkit.Check(t, d.Job(ctx, "s", []byte("1")))
		testkit.Must(d.Start(ctx))
		testkit.Check(t, store.Of(c).Register(ctx, name))
	}
	testkit.Check(t, c.RemoveQueue(ctx, "old"))
	if got := store.Of(c).Redis.SMembers(ctx, store.Of(c).Keys.Flow("", "queues")).Val(); !slices.Equal(got, []string{"kept"}) {
		t.Errorf("the queues of flows are %q", got)
	}
}
