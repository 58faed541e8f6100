package queuetest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestOverlapFindsAHandlerThatLooksAndThenActs(t *testing.T) {
	t.Parallel()
	for want, option := range map[int64]Options{1: Twice, 2: Overlap} {
		testkit.Bubble(t, func(t *testing.T) {
			s := New(t, option)
			buy(t, s, 1, queue.JobOptions{})
			var credits atomic.Int64
			o := Work(t, s, purchase, func(context.Context, *queue.Job[int]) error {
				if credits.Load() == 0 {
					time.Sleep(5 * time.Millisecond)
					credits.Add(1)
				}
				return nil
			})
			if o.State != queue.Completed || credits.Load() != want {
				t.Errorf("%v with %d credits, want %d", o, credits.Load(), want)
			}
		})
	}
}

func TestOverlapCountsOnlyTheAttemptWithTheHigherFence(t *testing.T) {
	t.Parallel()
	s := New(t, Overlap)
	buy(t, s, 1, queue.JobOptions{})
	var both sync.WaitGroup
	both.Add(2)
	var refused atomic.Int64
	o := Work(t, s, purchase, func(ctx context.Context, j *queue.Job[int]) error {
		fence, err := queue.Once(ctx, j, "fence", func(context.Context) (int64, error) {
			both.Done()
			both.Wait()
			return j.Fence, nil
		})
		if errors.Is(err, queue.ErrSessionLost) {
			refused.Store(j.Fence)
			return queue.Discard(errors.New("stale"))
		}
		return errors.Join(err, j.Result(fence))
	})
	if o.State != queue.Completed || o.Attempt != 1 || string(o.Result) != fmt.Sprint(o.Fence) || refused.Load() != o.Fence-1 {
		t.Errorf("%v has the fence %d and the result %s; the save of %d was refused", o, o.Fence, o.Result, refused.Load())
	}
}

func TestOverlapRunsAJobSoManyTimes(t *testing.T) {
	t.Parallel()
	one := queue.JobOptions{MaxAttempts: 1}
	for name, tt := range map[string]struct {
		job, kind queue.JobOptions
		also      Options
		runs      int64
	}{
		"a strict job":                    {job: queue.JobOptions{Group: "g", Order: queue.OrderStrict}, runs: 2},
		"a job with one attempt":          {job: one, runs: 1},
		"a kind with one attempt":         {kind: one, runs: 1},
		"an expired job":                  {job: queue.JobOptions{Expires: time.Second}, runs: 0},
		"Twice drops a save and a result": {also: Twice, runs: 4},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := New(t, Overlap, tt.also)
			buy(t, s, 1, tt.job)
			s.Advance(time.Minute)
			var runs atomic.Int64
			all := Drain(t, s, On(queue.Define[int](purchase.Name(), tt.kind), func(ctx context.Context, j *queue.Job[int]) error {
				runs.Add(1)
				return j.Save(ctx, "item", 1)
			}))
			if runs.Load() != tt.runs || len(all) != 1 {
				t.Errorf("%d runs, want %d: %v", runs.Load(), tt.runs, all)
			}
		})
	}
}
