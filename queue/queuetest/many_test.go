package queuetest

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/queue"
)

func TestOnManyGivesTheDueJobsToOneCall(t *testing.T) {
	t.Parallel()
	s := New(t)
	for n := range 4 {
		buy(t, s, n, queue.JobOptions{})
	}
	buy(t, s, 4, queue.JobOptions{MaxAttempts: 1})
	buy(t, s, 5, queue.JobOptions{})
	var calls [][]int
	outcomes := Drain(t, s, OnMany(purchase, 3, func(_ context.Context, jobs []*queue.Job[int]) error {
		var inputs []int
		errs := map[int]error{}
		for i, j := range jobs {
			inputs = append(inputs, j.In)
			if j.In == 1 {
				errs[i] = queue.Discard(errors.New("no"))
			}
		}
		calls = append(calls, inputs)
		return queue.Each(errs)
	}))
	var states []queue.State
	for _, o := range outcomes {
		states = append(states, o.State)
	}
	const want = "[[0 1 2] [4] [3 5]] [completed dead completed completed completed completed]"
	if got := fmt.Sprint(calls, states); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestOnManyGivesEachJobOfASortedSliceItsOwnOutcome(t *testing.T) {
	t.Parallel()
	s := New(t)
	for n := range 3 {
		buy(t, s, n, queue.JobOptions{})
	}
	outcomes := Drain(t, s, OnMany(purchase, 3, func(_ context.Context, jobs []*queue.Job[int]) error {
		slices.Reverse(jobs)
		if at := slices.IndexFunc(jobs, func(j *queue.Job[int]) bool { return j.In == 0 }); at >= 0 {
			return queue.Each(map[int]error{at: queue.Discard(errors.New("no"))})
		}
		return nil
	}))
	if got := fmt.Sprint(outcomes[0].State, " ", outcomes[2].State); got != "dead completed" {
		t.Error(got)
	}
}

func TestOnManyRunsEachJobAgainWithTwice(t *testing.T) {
	t.Parallel()
	s, runs := New(t, Twice), make(chan int, 4)
	buy(t, s, 1, queue.JobOptions{})
	buy(t, s, 2, queue.JobOptions{})
	Drain(t, s, OnMany(purchase, 3, func(_ context.Context, jobs []*queue.Job[int]) error { runs <- len(jobs); return nil }))
	if len(runs) != 3 || <-runs != 2 {
		t.Errorf("%d calls", len(runs))
	}
}

func TestAJobOfACallCannotSaveOrWait(t *testing.T) {
	t.Parallel()
	s := New(t)
	buy(t, s, 1, queue.JobOptions{})
	Drain(t, s, OnMany(purchase, 2, func(ctx context.Context, jobs []*queue.Job[int]) error {
		_, once := queue.Once(ctx, jobs[0], "a", func(context.Context) (int, error) { return 1, nil })
		_, wait := jobs[0].WaitFor(ctx, "b", 0, nil)
		for _, err := range []error{jobs[0].Save(ctx, "c", 1), once, wait} {
			if !strings.Contains(fmt.Sprint(err), "a handler of many jobs cannot save") {
				t.Error(err)
			}
		}
		return nil
	}))
}
