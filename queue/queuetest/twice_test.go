package queuetest

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

func TestTwiceRepeatsOnlyACompletedAttempt(t *testing.T) {
	t.Parallel()
	no := errors.New("no")
	for name, tt := range map[string]struct {
		options queue.JobOptions
		returns []error // one for each run that is expected
		want    queue.State
	}{
		"a completed job runs twice":       {returns: []error{nil, nil}, want: queue.Completed},
		"so does a strict one":             {queue.JobOptions{Group: "g", Order: queue.OrderStrict}, []error{nil, nil}, queue.Completed},
		"and one that expires meanwhile":   {queue.JobOptions{Expires: time.Second}, []error{nil, nil}, queue.Completed},
		"a job with one attempt runs once": {queue.JobOptions{MaxAttempts: 1}, []error{nil}, queue.Completed},
		"a failure is not repeated":        {returns: []error{no}, want: queue.Delayed},
		"nor is a snooze":                  {returns: []error{queue.Snooze(time.Hour)}, want: queue.Delayed},
		"the second run may snooze":        {returns: []error{nil, queue.Snooze(time.Hour)}, want: queue.Delayed},
		"or make the job dead":             {returns: []error{nil, queue.Discard(no)}, want: queue.Dead},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, runs := New(t, Twice), 0
			buy(t, s, 1, tt.options)
			o := Work(t, s, purchase, func(context.Context, *queue.Job[int]) error {
				s.Advance(time.Minute)
				runs++
				return tt.returns[runs-1]
			})
			if runs != len(tt.returns) || o.State != tt.want || o.Attempt != 1 || o.Err != tt.returns[runs-1] {
				t.Errorf("%d runs, %v", runs, o)
			}
		})
	}
}

func TestTwiceGivesEachRunAHigherFence(t *testing.T) {
	t.Parallel()
	s := New(t, Twice)
	var fences []int64
	buy(t, s, 1, queue.JobOptions{MaxAttempts: 2})
	all := Drain(t, s, On(purchase, func(_ context.Context, j *queue.Job[int]) error {
		if fences = append(fences, j.Fence); len(fences) == 2 {
			return queue.RetryIn(0, errors.New("no"))
		}
		return nil
	}))
	if len(slices.Compact(fences)) != 4 || !slices.IsSorted(fences) || len(all) != 2 || all[1].Fence != fences[3] || all[1].State != queue.Completed {
		t.Errorf("fences %v of %v", fences, all)
	}
}

func TestTwiceLeavesOutAKindWithOneAttemptAndACancelledJob(t *testing.T) {
	t.Parallel()
	s, runs := New(t, Twice), 0
	once := queue.Define[int](purchase.Name(), queue.JobOptions{MaxAttempts: 1})
	buy(t, s, 1, queue.JobOptions{})
	Work(t, s, once, func(context.Context, *queue.Job[int]) error { runs++; return nil })
	buy(t, s, 1, queue.JobOptions{})
	o := Work(t, s, purchase, func(ctx context.Context, j *queue.Job[int]) error {
		runs++
		_, err := s.Client().Cancel(context.WithoutCancel(ctx), j.Queue, j.ID)
		return err
	})
	if runs != 2 || o.State != queue.Cancelled {
		t.Errorf("%d runs of two jobs, %v", runs, o)
	}
}

func TestTwiceIsNotStoppedByANewerUniqueJobOrARate(t *testing.T) {
	t.Parallel()
	s := New(t, Twice)
	unique := queue.JobOptions{Unique: "17", UniqueWhile: queue.Waiting}
	buy(t, s, 1, unique)
	testkit.Check(t, s.Client().SetLimits(t.Context(), queue.DefaultQueue, queue.Limits{Rate: &queue.Rate{Jobs: 1, Per: time.Hour}}))
	var enqueues []error
	o := Work(t, s, purchase, func(ctx context.Context, _ *queue.Job[int]) error {
		_, err := purchase.Enqueue(ctx, s.Client(), 2, unique)
		enqueues = append(enqueues, err)
		return nil
	})
	if o.State != queue.Completed || len(enqueues) != 2 || enqueues[0] != nil || !errors.Is(enqueues[1], queue.ErrDuplicate) {
		t.Errorf("%v, whose enqueues returned %v", o, enqueues)
	}
	RequireEnqueued(t, s, purchase, Input(2), Times(1))
}

func TestTwiceDropsTheFirstSaveOfEachName(t *testing.T) {
	t.Parallel()
	for _, moves := range []bool{false, true} {
		s, app := New(t, Twice, Options{MoveAtSave: moves}), &shop{}
		buy(t, s, 2, queue.JobOptions{})
		approve(t, s, app.run(t, s, "charge charge")[0])
		app.run(t, s, "charge charge 1 1 2")
		buy(t, s, 2, queue.JobOptions{})
		app.run(t, s, "charge charge 1 1 2 charge charge")
		s.Advance(time.Hour)
		app.run(t, s, "charge charge 1 1 2 charge charge refund refund")
	}
}

func TestTwiceLeavesNothingOfTheFirstRun(t *testing.T) {
	t.Parallel()
	s, runs := New(t, Twice), 0
	buy(t, s, 1, queue.JobOptions{Unique: "17"})
	o := Work(t, s, purchase, func(ctx context.Context, j *queue.Job[int]) error {
		if runs++; runs == 3 { // after a dropped save and a dropped result
			return nil
		}
		j.Progress(0.5, "half")
		_, err := s.Client().Job(ctx, j.Queue, j.ID) // stores the progress
		return errors.Join(err, j.Save(ctx, "item", 1), j.Result(1))
	})
	if o.State != queue.Completed || o.Result != nil || o.Progress != nil {
		t.Errorf("%v has the result %s and the progress %v", o, o.Result, o.Progress)
	}
	for _, key := range []string{"active", "saved", "progress", "unique"} {
		if s.store.Exists(store.Of(s.jobs).Keys.Of(o.Queue, key)) {
			t.Errorf("the key %s is left", key)
		}
	}
}

func TestTwiceAddsTheJobsOfAFlowOnce(t *testing.T) {
	t.Parallel()
	s, runs := New(t, Twice), 0
	startFlow(t, s, flow.Job("buy", purchase, 3).AddsTo("squares"), flow.Batch("squares", square, nil).After("buy"),
		flow.Job("total", total, 0).Inputs("squares"))
	add := func(_ context.Context, j *queue.Job[int]) error { runs++; return flow.Add(j, "squares", j.In) }
	all := Drain(t, s, On(purchase, add), On(square, squareIt), On(total, sumInputs))
	if runs != 2 || len(all) != 3 || string(all[2].Result) != "9" {
		t.Fatalf("%d runs of the first step; %v", runs, all)
	}
	requireFlow(t, s, flow.Completed)
}
