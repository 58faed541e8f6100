package flow_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestHeldAndSkippedJobsInATestSpace(t *testing.T) {
	t.Parallel()
	s, strict := queuetest.New(t), queue.JobOptions{Group: "account", Order: queue.OrderStrict}
	c, ctx := s.Client(), t.Context()
	id, err := flow.Start(ctx, c, flow.Flow{Steps: []flow.Step{
		flow.Batch("book", work, upTo(4), strict),
		flow.Job("undo", work, 8, strict).After("book").When(flow.Failed),
		flow.Job("sum", work, 10).Inputs("book"),
	}})
	if err != nil {
		t.Fatal(err)
	}
	var ran, skipped []int
	handler := queuetest.On(work, func(ctx context.Context, j *queue.Job[int]) error {
		if ran = append(ran, j.In); j.In%2 == 1 {
			return queue.Discard(errors.New("odd"))
		}
		if j.Step != "sum" {
			return nil
		}
		for in, err := range flow.Results[int](ctx, j, "book") {
			if err != nil {
				return err
			}
			if in.Skipped && in.State == flow.Failed && in.Error == "odd" {
				skipped = append(skipped, in.Index)
			}
		}
		return nil
	})
	queuetest.Drain(t, s, handler)
	if err := flow.SkipJob(ctx, c, id, "book", 2); !errors.Is(err, queue.ErrWrongState) {
		t.Errorf("the skip of a held job: %v", err)
	}
	if err := flow.SkipJob(ctx, c, id, "book", 1); err != nil {
		t.Fatal(err)
	}
	queuetest.Drain(t, s, handler)
	if n, err := flow.Skip(ctx, c, id, "book"); n != 1 || err != nil {
		t.Fatalf("%d jobs are skipped: %v", n, err)
	}
	queuetest.Drain(t, s, handler)
	f, err := flow.Get(ctx, c, id)
	if err != nil || f.State != flow.Completed || !slices.Equal(ran, []int{0, 1, 8, 2, 3, 10}) || !slices.Equal(skipped, []int{1, 3}) {
		t.Errorf("the flow is %s after %v, with the skipped inputs %v: %v", summary(f), ran, skipped, err)
	}
}
