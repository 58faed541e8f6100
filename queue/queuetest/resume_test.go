package queuetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

var purchase = queue.Define[int]("purchase")

// shop charges once, waits an hour for an approval and ships the items of a purchase.
type shop struct {
	done   []string
	failAt int // the item that makes the job dead, once
}

func (s *shop) handle(ctx context.Context, j *queue.Job[int]) error {
	_, err := queue.Once(ctx, j, "charge", func(context.Context) (string, error) { s.done = append(s.done, "charge"); return "c1", nil })
	if err != nil {
		return err
	}
	if came, err := j.WaitFor(ctx, "approved", time.Hour, nil); err != nil {
		return err
	} else if !came {
		s.done = append(s.done, "refund")
		return nil
	}
	item := 1
	for _, err = j.Load(ctx, "item", &item); err == nil && item <= j.In; item++ {
		if item == s.failAt {
			s.failAt = 0
			return queue.Discard(errors.New("out of stock"))
		}
		s.done = append(s.done, fmt.Sprint(item))
		err = j.Save(ctx, "item", item+1)
	}
	return err
}

// run drains the jobs and compares all that they have done so far.
func (s *shop) run(t *testing.T, in *Space, want string) []Outcome {
	t.Helper()
	all := Drain(t, in, On(purchase, s.handle))
	if got := strings.Join(s.done, " "); got != want {
		t.Fatalf("done %q, want %q; %v", got, want, all)
	}
	return all
}

func approve(t *testing.T, s *Space, o Outcome) {
	t.Helper()
	testkit.Check(t, s.Client().Signal(t.Context(), o.Queue, o.ID, "approved", nil))
}

func buy(t *testing.T, s *Space, items int, o queue.JobOptions) {
	t.Helper()
	_, err := purchase.Enqueue(t.Context(), s.Client(), items, o)
	testkit.Check(t, err)
}

func TestAJobGoesOnFromEachSave(t *testing.T) {
	t.Parallel()
	s, app := New(t, Options{MoveAtSave: true}), &shop{}
	buy(t, s, 2, queue.JobOptions{})
	all := app.run(t, s, "charge")
	approve(t, s, all[0])
	all = append(all, app.run(t, s, "charge 1 2")...)
	var states []queue.State
	for _, o := range all {
		states = append(states, o.State)
	}
	if want := []queue.State{queue.Waiting, queue.Delayed, queue.Waiting, queue.Waiting, queue.Completed}; !slices.Equal(states, want) || all[4].Attempt != 1 {
		t.Errorf("%v, want %v", all, want)
	}

	buy(t, s, 2, queue.JobOptions{MaxAttempts: 1})
	if all := app.run(t, s, "charge 1 2 charge"); len(all) != 1 {
		t.Errorf("a job with one attempt has moved: %v", all)
	}
	s.Advance(time.Hour)
	app.run(t, s, "charge 1 2 charge refund")
}

func TestAJobMovesAtANewValueAfterHalfOfItsTimeout(t *testing.T) {
	t.Parallel()
	for _, expires := range []time.Duration{0, time.Nanosecond} {
		s := New(t)
		buy(t, s, 0, queue.JobOptions{Timeout: time.Hour, Expires: expires})
		o := Work(t, s, purchase, func(ctx context.Context, j *queue.Job[int]) error {
			first := j.Save(ctx, "item", 1)
			s.Advance(30 * time.Minute)
			if err := errors.Join(first, j.Save(ctx, "item", 1)); err != nil {
				t.Errorf("too early, or at an old value: %v", err)
			}
			return j.Save(ctx, "item", 2)
		})
		if o.Err != queue.ErrMove {
			t.Errorf("expires %v: %v", expires, o)
		}
	}
}

func TestARetriedFlowGoesOn(t *testing.T) {
	t.Parallel()
	for _, o := range []queue.JobOptions{{}, {Group: "g", Order: queue.OrderStrict}} {
		s, app := New(t), &shop{failAt: 2}
		startFlow(t, s, flow.Job("buy", purchase, 3, o))
		all := app.run(t, s, "charge")
		requireFlow(t, s, flow.Running)
		approve(t, s, all[0])
		app.run(t, s, "charge 1")
		requireFlow(t, s, flow.Failed)
		s.Advance(time.Hour)
		testkit.Check(t, flow.Retry(t.Context(), s.Client(), "f"))
		app.run(t, s, "charge 1 2 3")
		requireFlow(t, s, flow.Completed)
	}
}

func TestAStepThatAddsJobsCannotSave(t *testing.T) {
	t.Parallel()
	s := New(t)
	startFlow(t, s, flow.Job("buy", purchase, 1).AddsTo("more"), flow.Batch("more", square, nil).After("buy"))
	if o := new(shop).run(t, s, "")[0]; o.State != queue.Dead || !strings.Contains(o.Err.Error(), "adds_to cannot save") {
		t.Error(o)
	}
}

func TestAHandlerThatDropsTheErrorOfAWaitStillWaits(t *testing.T) {
	t.Parallel()
	s := New(t)
	buy(t, s, 1, queue.JobOptions{})
	var answers []bool
	careless := On(purchase, func(ctx context.Context, j *queue.Job[int]) error {
		came, _ := j.WaitFor(ctx, "approved", time.Hour, nil)
		answers = append(answers, came)
		return nil
	})
	waiting := Drain(t, s, careless)[0]
	testkit.Check(t, s.Client().Signal(t.Context(), queue.DefaultQueue, waiting.ID, "approved", true))
	Drain(t, s, careless)
	if !slices.Equal(answers, []bool{false, true}) {
		t.Errorf("the handler has seen %v", answers)
	}
}

func TestAWaitBlocksOnlyAnOrderedGroup(t *testing.T) {
	t.Parallel()
	s, app := New(t), &shop{}
	for range 2 {
		buy(t, s, 1, queue.JobOptions{Group: "ordered", Order: queue.OrderStrict})
	}
	approve(t, s, app.run(t, s, "charge")[0])
	app.run(t, s, "charge 1 charge")

	s, app = New(t), &shop{}
	for range 2 {
		buy(t, s, 1, queue.JobOptions{Group: "limited"})
	}
	limit := queue.GroupLimit{Active: new(1), Rate: &queue.Rate{Jobs: 2, Per: 10 * time.Minute, Burst: 2}}
	testkit.Check(t, s.Client().Groups(queue.DefaultQueue).Limit(t.Context(), "limited", limit))
	approve(t, s, app.run(t, s, "charge charge")[0])
	app.run(t, s, "charge charge") // a start counts for the rate
	s.Advance(10 * time.Minute)
	app.run(t, s, "charge charge 1")
}

func TestAJobThatWaitsOverlapsTheNextTick(t *testing.T) {
	t.Parallel()
	s, app := New(t), &shop{}
	testkit.Check(t, s.Client().SetSchedule(t.Context(), queue.Schedule{Name: "s", Cron: "@every 10m", Overlap: queue.OverlapSkip, Job: purchase.Must(0)}))
	s.Advance(10 * time.Minute)
	waiting := app.run(t, s, "charge")[0]
	s.Advance(10 * time.Minute)
	approve(t, s, waiting)
	app.run(t, s, "charge")
	s.Advance(10 * time.Minute)
	app.run(t, s, "charge charge")
}
