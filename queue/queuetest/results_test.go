package queuetest_test

import (
	"context"
	"io"
	"strings"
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

func TestAnOutcomeHasTheOutput(t *testing.T) {
	s, answer := queuetest.New(t), queue.Define[string]("answer", queue.JobOptions{Await: true})
	id := testkit.Must(answer.Enqueue(t.Context(), s.Client(), strings.Repeat("word ", 5000)))
	var want, followed string
	o := queuetest.Work(t, s, answer, func(_ context.Context, j *queue.Job[string]) error {
		want = j.In
		_, err := io.WriteString(j.Output(), j.In)
		return err
	})
	for part, err := range s.Client().Output(t.Context(), id) {
		testkit.Check(t, err)
		followed += part.Text
	}
	if o.Output != want || followed != want {
		t.Errorf("the outcome has %d bytes and the follower %d, want %d", len(o.Output), len(followed), len(want))
	}
}
