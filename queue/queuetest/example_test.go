package queuetest_test

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

// Mail is the input of Welcome.
type Mail struct{ To string }

var Welcome = queue.Define[Mail]("mail.welcome")

// SignUp is the code under test: it enqueues.
func SignUp(ctx context.Context, jobs *queue.Client, name string) error {
	_, err := Welcome.Enqueue(ctx, jobs, Mail{To: name}, queue.JobOptions{Delay: time.Hour})
	return err
}

// Mailer is the code under test: it handles.
type Mailer struct {
	Down bool
	Sent []string
}

func (m *Mailer) Send(_ context.Context, j *queue.Job[Mail]) error {
	if m.Down {
		return errors.New("the mail server is down")
	}
	m.Sent = append(m.Sent, j.In.To)
	return nil
}

func Example() {
	test(func(t testing.TB) { // in a test of yours t is the *testing.T
		s, m := queuetest.New(t), &Mailer{Down: true}
		if err := SignUp(t.Context(), s.Client(), "ann"); err != nil {
			t.Fatal(err)
		}
		queuetest.RequireEnqueued(t, s, Welcome, queuetest.Input(Mail{To: "ann"}), queuetest.DueIn(time.Hour))

		s.Advance(time.Hour)
		o := queuetest.Work(t, s, Welcome, m.Send)
		fmt.Println("first attempt:", o.Ended, "because", o.Err)

		m.Down = false
		s.Advance(o.Delay)
		o = queuetest.Work(t, s, Welcome, m.Send)
		fmt.Println("attempt", o.Attempt, o.Ended, m.Sent)
		queuetest.RequireNotEnqueued(t, s, Welcome)
	})
	// Output:
	// first attempt: retried because the mail server is down
	// attempt 2 completed [ann]
}

func ExampleNew() {
	test(func(t testing.TB) { // in a test of yours t is the *testing.T
		s := queuetest.New(t)
		if err := SignUp(t.Context(), s.Client(), "ann"); err != nil { // the code under test
			t.Fatal(err)
		}
		job := queuetest.RequireEnqueued(t, s, Welcome)
		fmt.Println(job.In.To, job.State)
	})
	// Output: ann delayed
}

// Twice runs each job twice, which shows that this handler is not idempotent.
func ExampleNew_twice() {
	test(func(t testing.TB) {
		s, m := queuetest.New(t, queuetest.Twice), &Mailer{}
		if _, err := Welcome.Enqueue(t.Context(), s.Client(), Mail{To: "ann"}); err != nil {
			t.Fatal(err)
		}
		queuetest.Work(t, s, Welcome, m.Send)
		fmt.Println(m.Sent)
	})
	// Output: [ann ann]
}

func ExampleWork() {
	test(func(t testing.TB) {
		s := queuetest.New(t)
		if _, err := Welcome.Enqueue(t.Context(), s.Client(), Mail{To: "ann"}); err != nil {
			t.Fatal(err)
		}
		o := queuetest.Work(t, s, Welcome, func(context.Context, *queue.Job[Mail]) error {
			return errors.New("the mail server is down")
		})
		fmt.Printf("attempt %d: %v; the job is %s\n", o.Attempt, o.Err, o.State)
	})
	// Output: attempt 1: the mail server is down; the job is delayed
}

func ExampleSpace_Advance() {
	test(func(t testing.TB) {
		s := queuetest.New(t)
		if _, err := Welcome.Enqueue(t.Context(), s.Client(), Mail{To: "ann"}, queue.JobOptions{Delay: time.Hour}); err != nil {
			t.Fatal(err)
		}
		fmt.Println(queuetest.RequireEnqueued(t, s, Welcome).State)
		s.Advance(time.Hour)
		fmt.Println(queuetest.RequireEnqueued(t, s, Welcome).State)
	})
	// Output:
	// delayed
	// waiting
}

func ExampleOnMany() {
	test(func(t testing.TB) {
		s := queuetest.New(t)
		for _, name := range []string{"ann", "bob", "eve"} {
			if _, err := Welcome.Enqueue(t.Context(), s.Client(), Mail{To: name}); err != nil {
				t.Fatal(err)
			}
		}
		queuetest.Drain(t, s, queuetest.OnMany(Welcome, 2, func(_ context.Context, jobs []*queue.Job[Mail]) error {
			fmt.Println("a batch of", len(jobs))
			return nil
		}))
	})
	// Output:
	// a batch of 2
	// a batch of 1
}

func ExampleRequireNotEnqueued() {
	test(func(t testing.TB) {
		s := queuetest.New(t)
		if err := SignUp(t.Context(), s.Client(), "ann"); err != nil {
			t.Fatal(err)
		}
		queuetest.RequireNotEnqueued(t, s, Welcome, queuetest.Input(Mail{To: "bob"}))
		fmt.Println("no mail for bob")
	})
	// Output: no mail for bob
}

// This test fails, and the message shows how the enqueued job differs from the expected job.
func ExampleRequireEnqueued() {
	test(func(t testing.TB) {
		s := queuetest.New(t)
		if _, err := Welcome.Enqueue(t.Context(), s.Client(), Mail{To: "ann"}, queue.JobOptions{ID: "w1"}); err != nil {
			t.Fatal(err)
		}
		queuetest.RequireEnqueued(t, s, Welcome, queuetest.Input(Mail{To: "bob"}))
	})
	// Output:
	// no job of kind mail.welcome fits (input {"To":"bob"}); of this kind there are 1:
	//   w1 waiting in queue default: {"To":"ann"}
	//     input.To: "ann", want "bob"
}

func ExampleDrain() {
	test(func(t testing.TB) {
		s := queuetest.New(t)
		count := queue.Define[int]("count.down")
		if _, err := count.Enqueue(t.Context(), s.Client(), 2); err != nil {
			t.Fatal(err)
		}
		all := queuetest.Drain(t, s, queuetest.On(count, func(ctx context.Context, j *queue.Job[int]) error {
			fmt.Println(j.In)
			if j.In == 0 {
				return nil
			}
			_, err := count.Enqueue(ctx, s.Client(), j.In-1)
			return err
		}))
		fmt.Println(len(all), "jobs")
	})
	// Output:
	// 2
	// 1
	// 0
	// 3 jobs
}

func ExampleDrain_flow() {
	test(func(t testing.TB) {
		s, m := queuetest.New(t), &Mailer{}
		invite, report := queue.Define[[]string]("invite"), queue.Define[string]("report")
		_, err := flow.Start(t.Context(), s.Client(), flow.Flow{Steps: []flow.Step{
			flow.Job("invite", invite, []string{"ann"}).AddsTo("mails"),
			flow.Batch("mails", Welcome, nil).After("invite"),
			flow.Job("report", report, "all mails are sent").After("mails"),
		}})
		if err != nil {
			t.Fatal(err)
		}
		all := queuetest.Drain(t, s,
			queuetest.On(invite, func(_ context.Context, j *queue.Job[[]string]) error {
				return flow.Add(j, "mails", Mail{To: j.In[0]})
			}),
			queuetest.On(Welcome, m.Send),
			queuetest.On(report, func(_ context.Context, j *queue.Job[string]) error {
				fmt.Println(j.In, m.Sent)
				return nil
			}))
		for _, o := range all {
			fmt.Println(o.Step, o.State, "and added", len(o.Added))
		}
	})
	// Output:
	// all mails are sent [ann]
	// invite completed and added 1
	// mails completed and added 0
	// report completed and added 0
}

// test stands for the testing package, which runs no examples with a T.
func test(do func(t testing.TB)) {
	ctx, cancel := context.WithCancel(context.Background())
	t := &standIn{ctx: ctx}
	done := make(chan struct{})
	go func() {
		defer close(done)
		do(t)
	}()
	<-done
	cancel()
	for _, f := range t.cleanups {
		f()
	}
}
