package queuetest

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

var errMail = errors.New("no mail today")

// returns is a handler that only ends.
func returns(err error) func(context.Context, *queue.Job[mail]) error {
	return func(context.Context, *queue.Job[mail]) error { return err }
}

func TestMiddlewareRunsAroundDecodingAndHandler(t *testing.T) {
	t.Parallel()
	var seen []error
	note := func(ctx context.Context, _ *queue.Info, next func(context.Context) error) error {
		err := next(ctx)
		seen = append(seen, err)
		return err
	}
	discard := func(ctx context.Context, _ *queue.Info, next func(context.Context) error) error {
		return queue.Discard(next(ctx))
	}
	s := New(t, Options{Middleware: []queue.Middleware{discard, note}})
	enqueue(t, s, send, mail{To: "ann"})
	if o := Work(t, s, send, returns(errMail)); o.State != queue.Dead {
		t.Errorf("%v, want the outcome that the middleware chose", o)
	}
	if _, err := s.Client().Enqueue(t.Context(), queue.Request{Kind: send.Name(), Payload: []byte("{")}); err != nil {
		t.Fatal(err)
	}
	Drain(t, s, On(send, returns(nil)))
	if len(seen) != 2 || seen[0] != errMail || !strings.Contains(seen[1].Error(), "cannot be decoded") {
		t.Errorf("the inner middleware saw %v", seen)
	}
}

func TestWhatBecomesOfAJob(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		options queue.JobOptions
		handler func(context.Context, *queue.Job[mail]) error
		ended   jobdata.Outcome
		state   queue.State
		least   time.Duration // of the delay
		most    time.Duration
		reason  string // of the recorded failure
	}{
		"no error completes it":              {queue.JobOptions{}, returns(nil), jobdata.OutcomeComplete, queue.Completed, 0, 0, ""},
		"an error tries it again":            {queue.JobOptions{}, returns(errMail), jobdata.OutcomeRetry, queue.Delayed, time.Second, 1100 * time.Millisecond, queue.ReasonFailed},
		"its backoff counts":                 {queue.JobOptions{Backoff: queue.Backoff{Growth: queue.Constant, Base: time.Minute, Max: time.Minute}}, returns(errMail), jobdata.OutcomeRetry, queue.Delayed, time.Minute, time.Minute, queue.ReasonFailed},
		"the last attempt ends it":           {queue.JobOptions{MaxAttempts: 1}, returns(errMail), jobdata.OutcomeDead, queue.Dead, 0, 0, queue.ReasonFailed},
		"discard ends it at once":            {queue.JobOptions{}, returns(queue.Discard(errMail)), jobdata.OutcomeDead, queue.Dead, 0, 0, queue.ReasonRefused},
		"a snooze spends nothing":            {queue.JobOptions{MaxAttempts: 1}, returns(queue.Snooze(time.Hour)), jobdata.OutcomeSnooze, queue.Delayed, time.Hour, time.Hour, ""},
		"RetryIn has its own wait":           {queue.JobOptions{}, returns(queue.RetryIn(1500*time.Microsecond, errMail)), jobdata.OutcomeRetry, queue.Delayed, 2 * time.Millisecond, 2 * time.Millisecond, queue.ReasonFailed},
		"a panic fails it":                   {queue.JobOptions{}, func(context.Context, *queue.Job[mail]) error { panic("ouch") }, jobdata.OutcomeRetry, queue.Delayed, time.Second, 1100 * time.Millisecond, queue.ReasonPanic},
		"an end of the goroutine fails it":   {queue.JobOptions{}, func(context.Context, *queue.Job[mail]) error { runtime.Goexit(); return nil }, jobdata.OutcomeRetry, queue.Delayed, time.Second, 1100 * time.Millisecond, queue.ReasonPanic},
		"its time is over by the real clock": {queue.JobOptions{Timeout: time.Millisecond}, func(ctx context.Context, _ *queue.Job[mail]) error { <-ctx.Done(); return ctx.Err() }, jobdata.OutcomeRetry, queue.Delayed, time.Second, 1100 * time.Millisecond, queue.ReasonTimeout},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := New(t)
			id := enqueue(t, s, send, mail{To: "ann"}, tt.options)
			o := Work(t, s, send, tt.handler)
			if o.ID != id || o.Attempt != 1 || o.Ended != tt.ended || o.State != tt.state || o.Delay < tt.least || o.Delay > tt.most {
				t.Fatalf("%v, ended %v, want %v, %v for %v to %v", o, o.Ended, tt.ended, tt.state, tt.least, tt.most)
			}
			r, err := s.Client().Job(t.Context(), queue.DefaultQueue, id)
			if tt.state == queue.Completed {
				if !errors.Is(err, queue.ErrNoJob) {
					t.Errorf("%+v, %v: want it forgotten", r, err)
				}
				return
			}
			if err != nil || r.State != tt.state {
				t.Fatalf("%+v, %v", r, err)
			}
			if tt.reason == "" && len(r.Errors) > 0 || tt.reason != "" && (len(r.Errors) != 1 || r.Errors[0].Reason != tt.reason || r.Errors[0].Node != "queuetest") {
				t.Errorf("errors %+v, want %q", r.Errors, tt.reason)
			}
			if !strings.Contains(o.String(), string(tt.state)) {
				t.Errorf("%q", o)
			}
			if tt.state == queue.Delayed {
				s.again(t, o)
			}
		})
	}
}

// again holds that a job runs after its delay, and not before.
func (s *Space) again(t *testing.T, o Outcome) {
	t.Helper()
	s.Advance(o.Delay - time.Millisecond)
	says(t, fails(t, func(t testing.TB) { Work(t, s, send, returns(nil)) }), "no job of kind mail.send is due", "due in 1ms")
	s.Advance(time.Millisecond)
	next := Work(t, s, send, returns(nil))
	if next.ID != o.ID || next.State != queue.Completed || (next.Attempt == 1) != (o.Ended == jobdata.OutcomeSnooze) || next.Fence <= o.Fence {
		t.Errorf("%v with fence %d, after %v with %d", next, next.Fence, o, o.Fence)
	}
}

func TestAnAttemptsTimeIsOverWhenTheClockSaysSo(t *testing.T) {
	t.Parallel()
	s := New(t)
	enqueue(t, s, send, mail{})
	o := Work(t, s, send, func(ctx context.Context, _ *queue.Job[mail]) error {
		s.Advance(queue.DefaultTimeout - time.Millisecond)
		if ctx.Err() != nil {
			t.Error("its time is over too early")
		}
		s.Advance(time.Millisecond)
		<-ctx.Done()
		return context.Cause(ctx)
	})
	if !errors.Is(o.Err, queue.ErrTimeout) || o.Ended != jobdata.OutcomeRetry {
		t.Errorf("%v", o)
	}
	RequireEnqueued(t, s, send, DueIn(o.Delay))
}

func TestAHandlerThatIgnoresItsEndIsLeftBehind(t *testing.T) {
	t.Parallel()
	s := New(t)
	enqueue(t, s, send, mail{}, queue.JobOptions{Timeout: time.Millisecond})
	release, ended := make(chan struct{}), make(chan struct{})
	o := Work(t, s, send, func(context.Context, *queue.Job[mail]) error {
		defer close(ended)
		<-release
		return nil
	})
	if o.Ended != jobdata.OutcomeRetry || o.Err == nil || !strings.Contains(o.Err.Error(), "the handler ignores it") {
		t.Errorf("%v", o)
	}
	close(release)
	<-ended
}

func TestInputsThatCannotBeDecodedAreDead(t *testing.T) {
	t.Parallel()
	s := New(t)
	if _, err := s.Client().Enqueue(t.Context(), queue.Request{Kind: send.Name(), Payload: []byte("{")}); err != nil {
		t.Fatal(err)
	}
	o := Work(t, s, send, func(context.Context, *queue.Job[mail]) error { t.Error("the handler ran"); return nil })
	if o.State != queue.Dead || o.Err == nil {
		t.Errorf("%v", o)
	}
	says(t, fails(t, func(t testing.TB) { RequireEnqueued(t, s, send, State(queue.Dead)) }), "its payload { is no queuetest.mail")
}

func TestWorkTakesTheNextJobOfItsKind(t *testing.T) {
	t.Parallel()
	s := New(t)
	for _, name := range []string{"r1", "r2"} {
		enqueue(t, s, report, []byte(name), queue.JobOptions{ID: name})
	}
	enqueue(t, s, send, mail{To: "low"}, queue.JobOptions{Priority: queue.Priority(0)})
	enqueue(t, s, report, []byte("r0"), queue.JobOptions{ID: "r0", Priority: queue.Priority(7)})
	enqueue(t, s, report, []byte("r3"), queue.JobOptions{ID: "r3"})
	enqueue(t, s, send, mail{To: "high"})
	enqueue(t, s, send, mail{To: "elsewhere"}, queue.JobOptions{Queue: "zebra"})
	var got []string
	for range 3 {
		Work(t, s, send, func(_ context.Context, j *queue.Job[mail]) error { got = append(got, j.In.To); return nil })
	}
	if want := []string{"high", "low", "elsewhere"}; !slices.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
	got = nil
	all := Drain(t, s, On(report, func(_ context.Context, j *queue.Job[[]byte]) error { got = append(got, j.ID); return nil }))
	if want := []string{"r0", "r1", "r2", "r3"}; !slices.Equal(got, want) || len(all) != 4 {
		t.Errorf("%v, want %v: those of another kind keep their order", got, want)
	}
	q, err := s.Client().Queue(t.Context(), queue.DefaultQueue)
	if err != nil || q.Waiting+q.Delayed+q.Active+q.Dead > 0 || q.Totals.Completed != 6 || q.Totals.Claimed != 6 {
		t.Errorf("%+v, %v", q, err)
	}
}

func TestDrainRunsWhatHandlersAdd(t *testing.T) {
	t.Parallel()
	s := New(t)
	enqueue(t, s, send, mail{N: 4})
	enqueue(t, s, report, []byte("stays"))
	enqueue(t, s, send, mail{N: 1}, queue.JobOptions{Delay: time.Second})
	all := Drain(t, s, On(send, func(ctx context.Context, j *queue.Job[mail]) error {
		if j.In.N == 0 {
			return queue.RetryIn(time.Second, errMail)
		}
		_, err := send.Enqueue(ctx, s.Client(), mail{N: j.In.N - 1})
		return err
	}))
	if len(all) != 5 || all[4].State != queue.Delayed {
		t.Errorf("%v, want 5 jobs, the last one to be tried again", all)
	}
	RequireEnqueued(t, s, send, Times(2), State(queue.Delayed), DueIn(time.Second))
	RequireEnqueued(t, s, report)
}

func TestASkipInAHandlerSkipsTheTest(t *testing.T) {
	t.Parallel()
	s := New(t)
	enqueue(t, s, send, mail{})
	Work(t, s, send, func(context.Context, *queue.Job[mail]) error {
		testkit.NotApplicable(t, "this skip is the expected result")
		return nil
	})
	t.Error("the test went on")
}

func TestAFatalInAHandlerEndsTheTest(t *testing.T) {
	t.Parallel()
	s := New(t)
	id := enqueue(t, s, send, mail{})
	after := false
	said := fails(t, func(t testing.TB) {
		Work(t, s, send, func(context.Context, *queue.Job[mail]) error {
			t.Fatalf("in the handler")
			return nil
		})
		after = true
	})
	if said != "in the handler" || after {
		t.Errorf("%q, and the test went on: %v", said, after)
	}
	if r, err := s.Client().Job(t.Context(), queue.DefaultQueue, id); err != nil || r.State != queue.Delayed {
		t.Errorf("%+v, %v: want it settled", r, err)
	}
}

func TestACancelledJobNeverRunsAgain(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		handler func(ctx context.Context) error
		ended   jobdata.Outcome
	}{
		"where the handler heeds it":   {func(ctx context.Context) error { <-ctx.Done(); return context.Cause(ctx) }, jobdata.OutcomeRelease},
		"where it fails after it":      {func(context.Context) error { return errMail }, jobdata.OutcomeRelease},
		"where it ends well before it": {func(context.Context) error { return nil }, jobdata.OutcomeComplete},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := New(t)
			enqueue(t, s, send, mail{})
			o := Work(t, s, send, func(ctx context.Context, j *queue.Job[mail]) error {
				if was, err := s.Client().Cancel(t.Context(), j.Queue, j.ID); err != nil || was != queue.Active {
					t.Errorf("Cancel = %v, %v", was, err)
				}
				return tt.handler(ctx)
			})
			if o.State != queue.Cancelled {
				t.Errorf("%v, ended %v", o, o.Ended)
			}
			RequireNotEnqueued(t, s, send)
		})
	}
}

func TestTheResultOfARemovedJobIsRefused(t *testing.T) {
	t.Parallel()
	s := New(t)
	enqueue(t, s, send, mail{})
	o := Work(t, s, send, func(ctx context.Context, j *queue.Job[mail]) error {
		_, err := s.Client().Remove(ctx, j.Queue, j.ID, true)
		return err
	})
	if o.State != "" || o.Err != nil || !strings.Contains(o.String(), "refused") {
		t.Errorf("%v", o)
	}
}

func TestAPausedOrFullQueueGivesNothingOut(t *testing.T) {
	t.Parallel()
	s := New(t)
	ctx, c := t.Context(), s.Client()
	enqueue(t, s, send, mail{To: "first"})
	enqueue(t, s, send, mail{To: "second"})
	if err := c.Pause(ctx, queue.DefaultQueue); err != nil {
		t.Fatal(err)
	}
	says(t, fails(t, func(t testing.TB) { Work(t, s, send, returns(nil)) }), "no job of kind mail.send is due", "waiting in queue default", "queue default is paused")
	if err := errors.Join(c.Resume(ctx, queue.DefaultQueue), c.Limit(ctx, queue.DefaultQueue, 1)); err != nil {
		t.Fatal(err)
	}
	Work(t, s, send, func(context.Context, *queue.Job[mail]) error {
		says(t, fails(t, func(t testing.TB) { Work(t, s, send, returns(nil)) }), "queue default has as many active jobs as its limit allows, 1")
		return nil
	})
	RequireEnqueued(t, s, send, Times(1), Input(mail{To: "second"}))
}
