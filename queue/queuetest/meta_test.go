package queuetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

type requestKey struct{}

func requestID(ctx context.Context) string { return fmt.Sprint(ctx.Value(requestKey{})) }

func tagRequest(ctx context.Context, _ queue.Request) map[string]string {
	return map[string]string{"request_id": requestID(ctx)}
}

func logRequest(ctx context.Context, job *queue.Info, next func(context.Context) error) error {
	fmt.Println("job", job.Kind, "of request", job.Meta.Get("request_id"))
	return next(ctx)
}

var _ queue.Middleware = logRequest

func withMeta(key, value string) queue.JobOptions {
	return queue.JobOptions{Meta: queue.Meta{}.With(key, value)}
}

func TestAHookReachesEachWayToEnqueue(t *testing.T) {
	t.Parallel()
	s, ctx := New(t), context.WithValue(t.Context(), requestKey{}, "r 1")
	c, kind := s.Client(), queue.Define[int]("tagged", withMeta("app", "shop"))
	c.OnEnqueue(tagRequest)
	c.OnEnqueue(func(_ context.Context, r queue.Request) map[string]string { return map[string]string{"kind": r.Kind} })

	_, err := kind.Enqueue(ctx, c, 1)
	results := slices.Concat(kind.EnqueueMany(ctx, c, []int{2}), kind.EnqueueMany(ctx, c, []int{3, 4}),
		kind.EnqueueMany(ctx, c, []int{5, 6}, queue.JobOptions{Group: "g", Order: queue.OrderStrict}))
	for _, r := range kind.EnqueueAll(ctx, c, slices.Values([]int{7})) {
		results = append(results, r)
	}
	for _, r := range results {
		err = errors.Join(err, r.Err)
	}
	_, flowErr := flow.Start(ctx, c, flow.Flow{Steps: []flow.Step{flow.Batch("b", kind, []int{8, 9}).AddsTo("b")}})
	_, ownErr := kind.Enqueue(ctx, c, 11, withMeta("request_id", "own"))
	if err = errors.Join(err, flowErr, ownErr); err != nil {
		t.Fatal(err)
	}
	RequireEnqueued(t, s, kind, Meta("request_id", "own"))

	ran := Drain(t, s, On(kind, func(_ context.Context, j *queue.Job[int]) error {
		want := `app="shop" kind="tagged" request_id="r 1"`
		if j.In == 11 {
			want = strings.Replace(want, "r 1", "own", 1)
		}
		if j.Meta.String() != want {
			t.Errorf("job %d has %s", j.In, j.Meta)
		}
		if j.In == 9 {
			return flow.Add(j, "b", 10)
		}
		return nil
	}))
	if len(ran) != 11 {
		t.Errorf("%d jobs ran", len(ran))
	}
}

func TestMetadataStaysThroughAllThatHappensToAJob(t *testing.T) {
	t.Parallel()
	s, ctx, kind := New(t), t.Context(), queue.Define[int]("tagged")
	// Scripts must not take any of this for an option of the header.
	const text = "a c e r9 d1 gx qs v z x1 f1/ \n& = % + ü\u00a0"
	for _, value := range []string{"old", text} {
		o := queue.JobOptions{Unique: "k", OnDuplicate: queue.DuplicateReplace, MaxAttempts: 2, Retention: time.Hour}
		if _, err := kind.Enqueue(ctx, s.Client(), 1, o, withMeta("v", value)); err != nil {
			t.Fatal(err)
		}
	}
	var id string
	run := func(outcome error) {
		t.Helper()
		Work(t, s, kind, func(ctx context.Context, j *queue.Job[int]) error {
			if id = j.ID; j.Meta.Get("v") != text || j.Group != "" {
				t.Errorf("attempt %d has %s, group %q", j.Attempt, j.Meta, j.Group)
			}
			return errors.Join(j.Save(ctx, "page", j.Fence), outcome)
		})
		s.Advance(time.Minute)
	}
	run(errors.New("once more"))
	run(errors.New("dead"))
	if err := s.Client().Retry(ctx, "default", []string{id}, queue.RetryOptions{Priority: queue.Priority(9), FromStart: true})[0].Err; err != nil {
		t.Fatal(err)
	}
	run(nil)
	RequireEnqueued(t, s, kind, State(queue.Completed), Meta("v", text), Unique("k"))
}
