package queuetest

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

var (
	square = queue.Define[int]("square")
	total  = queue.Define[int]("total")
)

func squareIt(_ context.Context, j *queue.Job[int]) error { return j.Result(j.In * j.In) }

func sumInputs(ctx context.Context, j *queue.Job[int]) error {
	sum := 0
	for n, err := range flow.Results[int](ctx, j, "squares") {
		if err != nil {
			return err
		}
		sum += n.Result
	}
	return j.Result(sum)
}

func startFlow(t *testing.T, s *Space, steps ...flow.Step) {
	t.Helper()
	if _, err := flow.Start(t.Context(), s.Client(), flow.Flow{ID: "f", Steps: steps}); err != nil {
		t.Fatal(err)
	}
}

func requireFlow(t *testing.T, s *Space, want flow.State) {
	t.Helper()
	if f, err := flow.Get(t.Context(), s.Client(), "f"); err != nil || f.State != want {
		t.Fatalf("flow %+v, %v; want %s", f, err, want)
	}
}

func drainBatch(t *testing.T, n int) {
	s, numbers := New(t), make([]int, n)
	for i := range numbers {
		numbers[i] = 2
	}
	startFlow(t, s, flow.Batch("squares", square, numbers), flow.Job("total", total, 0).Inputs("squares"))
	all := Drain(t, s, On(square, squareIt), On(total, sumInputs))
	if len(all) != n+1 || string(all[n].Result) != fmt.Sprint(4*n) {
		t.Fatalf("%d jobs ran for a batch of %d", len(all), n)
	}
	requireFlow(t, s, flow.Completed)
}

func TestDrainRunsAWholeFlow(t *testing.T) {
	t.Parallel()
	for _, n := range []int{0, 1, 3} {
		drainBatch(t, n)
	}
}

func TestDrainRunsALargeBatch(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	drainBatch(t, 1000)
}

func TestWorkRunsAFlowStepByStep(t *testing.T) {
	t.Parallel()
	s := New(t)
	startFlow(t, s, flow.Job("find", total, 0).AddsTo("squares"), flow.Batch("squares", square, nil).After("find"))
	if j := RequireEnqueued(t, s, total); j.Flow != "f" || j.Step != "find" {
		t.Errorf("flow %q, step %q", j.Flow, j.Step)
	}
	find := func(_ context.Context, j *queue.Job[int]) error {
		err := flow.Add(j, "squares", j.Attempt)
		if j.Attempt == 1 {
			return errors.New("not yet")
		}
		return err
	}
	s.Advance(Work(t, s, total, find).Delay)
	RequireNotEnqueued(t, s, square)
	if o := Work(t, s, total, find); fmt.Sprintf("%s", o.Added) != "[{squares 2}]" {
		t.Errorf("added %s", o.Added)
	}
	RequireEnqueued(t, s, square, Input(2))
	Work(t, s, square, squareIt)
	requireFlow(t, s, flow.Completed)
}

func TestAdvanceDelaysAndDeletesAFlow(t *testing.T) {
	t.Parallel()
	s := New(t)
	startFlow(t, s, flow.Job("later", square, 1, queue.JobOptions{Delay: 24 * time.Hour}))
	s.Advance(24 * time.Hour) // the delay counts from the start
	Work(t, s, square, squareIt)
	s.Advance(59 * time.Minute)
	requireFlow(t, s, flow.Completed)
	s.Advance(2 * time.Minute)
	if _, err := flow.Get(t.Context(), s.Client(), "f"); !errors.Is(err, queue.ErrNoJob) {
		t.Errorf("after its retention: %v", err)
	}
}

func TestDrainFollowsRetryAndCancel(t *testing.T) {
	t.Parallel()
	s := New(t)
	startFlow(t, s, flow.Job("squares", square, 3), flow.Job("total", total, 0).Inputs("squares"))
	Drain(t, s, On(square, func(context.Context, *queue.Job[int]) error { return queue.Discard(errors.New("no")) }))
	requireFlow(t, s, flow.Failed)
	if err := flow.Retry(t.Context(), s.Client(), "f"); err != nil {
		t.Fatal(err)
	}
	Drain(t, s, On(square, squareIt))
	RequireEnqueued(t, s, total)
	if err := flow.Cancel(t.Context(), s.Client(), "f"); err != nil {
		t.Fatal(err)
	}
	if all := Drain(t, s, On(total, sumInputs)); len(all) > 0 {
		t.Errorf("after the cancel: %v", all)
	}
	requireFlow(t, s, flow.Cancelled)
}

func TestAFlowSeesWhatTheTestDoesToItsJobs(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	for name, act := range map[string]func(c *queue.Client, id string){
		"cancel": func(c *queue.Client, id string) { _, _ = c.Cancel(ctx, "default", id) },
		"remove": func(c *queue.Client, id string) { _, _ = c.Remove(ctx, "default", id, false) },
		"purge": func(c *queue.Client, _ string) {
			for range c.Purge(ctx, "default", queue.Waiting) {
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := New(t)
			startFlow(t, s, flow.Job("squares", square, 3), flow.Job("alarm", total, 0).After("squares").When(flow.Failed))
			act(s.Client(), RequireEnqueued(t, s, square).ID)
			RequireEnqueued(t, s, total)
		})
	}
}

func TestARetryOfADeadJobContinuesItsFlow(t *testing.T) {
	t.Parallel()
	s := New(t)
	startFlow(t, s, flow.Job("squares", square, 3), flow.Job("total", total, 0).Inputs("squares"))
	o := Work(t, s, square, func(context.Context, *queue.Job[int]) error { return queue.Discard(errors.New("no")) })
	s.Client().Retry(t.Context(), o.Queue, []string{o.ID})
	Drain(t, s, On(square, squareIt), On(total, sumInputs))
	requireFlow(t, s, flow.Completed)
}

func TestManyEndsOfOtherJobsDoNotHideThoseOfAFlow(t *testing.T) {
	t.Parallel()
	s := New(t)
	startFlow(t, s, flow.Job("squares", square, 3))
	RequireEnqueued(t, s, square)
	for range 2500 { // more than two reads return
		if _, err := s.store.XAdd(store.Of(s.jobs).Keys.Of("default", "ends"), "*", []string{"id", "other", "state", "completed"}); err != nil {
			t.Fatal(err)
		}
	}
	Drain(t, s, On(square, squareIt))
	requireFlow(t, s, flow.Completed)
}

func TestAFlowStartsAtTheTimeOfTheSpace(t *testing.T) {
	s := New(t)
	for _, pause := range []time.Duration{0, 0, time.Millisecond, time.Second, 0, 48 * time.Hour, 0} {
		s.Advance(pause)
		id := testkit.Must(flow.Start(t.Context(), s.Client(), flow.Flow{Steps: []flow.Step{flow.Job("a", square, 1)}}))
		if f := testkit.Must(flow.Get(t.Context(), s.Client(), id)); !f.StartedAt.Equal(s.Now()) {
			t.Errorf("after %v a flow has started at %v, want %v", pause, f.StartedAt, s.Now())
		}
	}
}

// So many flows fill the calls that their passes share, which the Lua interpreter of a Space must be able to run.
func TestDrainRunsManySmallFlows(t *testing.T) {
	testkit.Slow(t)
	const count = 300
	s := New(t)
	for range count {
		testkit.Must(flow.Start(t.Context(), s.Client(), flow.Flow{Steps: []flow.Step{flow.Job("a", square, 1), flow.Job("b", square, 2).After("a")}}))
	}
	if all := Drain(t, s, On(square, squareIt)); len(all) != 2*count {
		t.Errorf("%d jobs have run, want %d", len(all), 2*count)
	}
}
