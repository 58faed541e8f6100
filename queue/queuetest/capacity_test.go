package queuetest_test

import (
	"context"
	"errors"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestAFullQueueRefusesJobsUntilItHasRoom(t *testing.T) {
	s, importRow := queuetest.New(t), queue.Define[int]("row.import")
	enqueue := func() error { _, err := importRow.Enqueue(t.Context(), s.Client(), 1); return err }
	if err := errors.Join(enqueue(), s.Client().SetLimits(t.Context(), queue.DefaultQueue, queue.Limits{Capacity: new(2)}), enqueue()); err != nil {
		t.Fatal(err)
	}
	if err := enqueue(); !errors.Is(err, queue.ErrQueueFull) {
		t.Fatalf("got %v, want ErrQueueFull", err)
	}
	queuetest.RequireEnqueued(t, s, importRow, queuetest.Times(2))
	queuetest.Work(t, s, importRow, func(context.Context, *queue.Job[int]) error { return nil })
	if err := enqueue(); err != nil {
		t.Fatal(err)
	}
}
