package queuetest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestAwaitGetsTheResultOfWork(t *testing.T) {
	testkit.Bubble(t, func(t *testing.T) {
		s, double, began := queuetest.New(t), queue.Define[int]("double", queue.JobOptions{Await: true}), time.Now()
		id, err := double.Enqueue(t.Context(), s.Client(), 21)
		if err != nil {
			t.Fatal(err)
		}
		got := make(chan int)
		go func() {
			out, err := queue.Await[int](t.Context(), s.Client(), id)
			if err != nil {
				t.Error(err)
			}
			got <- out
		}()
		synctest.Wait()
		o := queuetest.Work(t, s, double, func(ctx context.Context, j *queue.Job[int]) error {
			j.Progress(0.5, "half")
			if r, err := s.Client().Find(ctx, id); r.Progress == nil || r.Progress.Percent != 50 {
				t.Errorf("progress %v, %v", r.Progress, err)
			}
			return j.Result(2 * j.In)
		})
		if out := <-got; out != 42 || string(o.Result) != "42" || time.Since(began) > time.Second { // by the clock of the bubble
			t.Errorf("awaited %d after %v, outcome %q", out, time.Since(began), o.Result)
		}
	})
}
