package queuetest

import (
	"cmp"
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/many"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// No node runs in a test, so the test itself decides when a job runs. Work runs one job, and Drain runs all due
// jobs. Both claim the job and record its result with the same scripts as a node, so that the test sees the
// retries, delays and states of production.

// Outcome describes one attempt that Work or Drain has run, and what happened to the job afterwards.
type Outcome struct {
	// Info describes the job and this attempt, for example ID and Attempt.
	queue.Info

	// Ended is how the attempt ended: completed, retried, dead, snoozed, released or expired. Compare it with
	// a constant such as queue.OutcomeRetry, or convert it to a state: o.Ended.State() == queue.Dead.
	Ended jobdata.Outcome

	// State is the job's new state. By default a completed job is deleted at once, so Client.Job may not find it.
	// State is empty if the job was removed while it ran, so that its result was rejected.
	State queue.State

	// Delay is the time until the next run if State is queue.Delayed, rounded up to whole milliseconds. Pass
	// it to Space.Advance to make the job due.
	Delay time.Duration

	// Hold is the longest duration that the handler passed to Job.HoldGroup. It is 0 for a job without a
	// group.
	Hold time.Duration

	// Err is the error that the handler or its middleware returned, or a *queue.PanicError after a panic.
	Err error

	// Result is the result that the handler set. Like Progress and Log, it is reported here even if the job
	// does not store it.
	Result []byte

	// Progress is the last progress that the handler reported, or nil.
	Progress *queue.JobProgress

	// Log lists the lines that the handler passed to Job.Log.
	Log []string

	// Output is the text that the handler wrote to Job.Output, including the text from before a wait or a yield. If
	// the text is too long for a job, its middle is left out.
	Output string

	// Added lists the jobs that the handler added to its flow. They run only if State is queue.Completed.
	Added []AddedJob
}

// String describes the outcome for test messages.
func (o Outcome) String() string {
	s := fmt.Sprintf("attempt %d of %s %s: %s", o.Attempt, o.Kind, o.ID, cmp.Or(string(o.State), "refused"))
	if o.State == queue.Delayed {
		s += fmt.Sprintf(" for %v", o.Delay)
	}
	if o.Err != nil {
		s += fmt.Sprintf(" (%v)", o.Err)
	}
	return s
}

// Work runs one attempt of the next due job of a kind, from any queue, with h as the handler. It records the
// result as a node would, and returns the Outcome. It fails the test if no job is due. An error from h does
// not fail the test: look at Outcome.Err.
//
// The handler runs in its own goroutine. Its context ends when the job is cancelled, or when the attempt times
// out by the Space's clock or by the clock of the process. Work abandons a handler that does not return within
// one more second. A t.Fatal or t.Skip in the handler ends the test after the result is recorded.
func Work[In any](t testing.TB, s *Space, kind queue.Kind[In], h func(context.Context, *queue.Job[In]) error) Outcome {
	t.Helper()
	s.settle(t)
	o, err := s.work(t, map[string]Handled{kind.Name(): On(kind, h)}, "")
	switch {
	case err != nil:
		t.Fatalf("queuetest: %v", err)
	case len(o) == 0:
		t.Fatalf("no job of kind %s is due; %s", kind.Name(), s.contents(t, kind.Name()))
	}
	s.settle(t)
	return o[0]
}

// Handled pairs a kind with its handler, as an argument of Drain. On and OnMany create one.
type Handled struct {
	kind    string
	handler jobrun.Handler
	defined jobrun.Definition

	// Only OnMany sets these fields.
	size       int
	newHandler func(many.Options) (h jobrun.Handler, flush func())
}

// On tells Drain to run the jobs of a kind with the handler h.
func On[In any](kind queue.Kind[In], h func(context.Context, *queue.Job[In]) error) Handled {
	return Handled{kind: kind.Name(), handler: queuecontrol.Handler(h), defined: definitionOf(kind.Options())}
}

func definitionOf(o queue.JobOptions) jobrun.Definition {
	return jobrun.Definition{MaxAttempts: o.MaxAttempts, Timeout: o.Timeout, Backoff: o.Backoff}
}

// maxDrain is the maximum number of jobs that one Drain runs.
const maxDrain = 10_000

// Drain runs jobs of the given kinds one at a time, as Work does, until no such job is due. It returns their
// outcomes in order. Jobs that the handlers enqueue run too, and so do the later steps of flows. Jobs of other
// kinds are left alone.
//
// Drain does not move the clock, so a delayed job or a retry with a backoff runs only after Space.Advance.
// Drain fails the test after 10,000 jobs, because a handler is then probably enqueuing jobs without end.
func Drain(t testing.TB, s *Space, kinds ...Handled) []Outcome {
	t.Helper()
	handlers := map[string]Handled{}
	for _, k := range kinds {
		handlers[k.kind] = k
	}
	var all []Outcome
	last := ""
	for s.settle(t); len(all) < maxDrain; {
		o, err := s.work(t, handlers, last)
		if err != nil {
			t.Fatalf("queuetest: %v", err)
		}
		if len(o) > 0 {
			all, last = append(all, o...), o[0].Queue
			// advance the flows only when no job is due, so that this is not done after each job of a batch
		} else if !s.settle(t) {
			return all
		}
	}
	t.Fatalf("%d jobs have run, and more are due: does a handler enqueue jobs without end?", maxDrain)
	return nil
}

// work runs the next due job of these kinds, or the next batch of OnMany. It returns nil if no job is due. The
// argument "likely" names a queue that probably has such a job, or is empty.
func (s *Space) work(t testing.TB, handlers map[string]Handled, likely string) ([]Outcome, error) {
	ctx := context.WithoutCancel(t.Context())
	if _, err := s.fire(ctx); err != nil { // Options.Now may have moved the clock
		return nil, err
	}
	queues, err := s.jobs.QueueNames(ctx)
	if err != nil {
		return nil, err
	}
	for _, q := range queues {
		c, err := s.claim(ctx, q, handlers, q == likely)
		if err != nil {
			return nil, err
		}
		if c == nil {
			continue
		}
		k := handlers[c.Kind]
		if err := s.define(ctx, c, k); err != nil {
			return nil, err
		}
		if k.newHandler != nil && k.defined.MaxAttempts != 1 && !s.overlap {
			return s.runMany(t, ctx, c, k)
		}
		valid, stale, err := s.split(ctx, c)
		if err != nil {
			return nil, err
		}
		o, err := s.run(t, ctx, valid, stale, jobrun.Chain(k.handler, s.middleware), false)
		if err != nil {
			return nil, err
		}
		return listOf(t, o), nil
	}
	return nil, nil
}

// claim claims the next waiting job of these kinds. The jobs ahead of it keep their position. It returns nil if
// there is no such job, if the job is throttled, or if the queue is paused or at its limit. If the argument
// "likely" is true, it skips the search for such a job and fetches at once, because listing a long queue takes
// longer than a fetch.
func (s *Space) claim(ctx context.Context, name string, handlers map[string]Handled, likely bool) (*jobrun.Claim, error) {
	s.picking.Lock()
	defer s.picking.Unlock()
	if err := s.promote(ctx, name); err != nil {
		return nil, err
	}
	if !likely {
		if found, err := s.waits(ctx, name, handlers); err != nil || !found {
			return nil, err
		}
	}
	if err := s.sort(ctx, name); err != nil {
		return nil, err
	}
	kinds := map[string]int{jobdata.AnyKind: 0}
	for kind := range handlers {
		kinds[kind] = 1
	}
	x, err := s.fetch(ctx, name, jobrun.Fetch{Want: 1, Suspects: jobrun.Room{Free: 1, All: 1}, Kinds: kinds})
	switch {
	case err != nil:
		return nil, err
	case len(x.Claims) == 0:
		return nil, s.whyNone(ctx, name, handlers)
	}
	return x.Claims[0], nil
}

// sort moves the new jobs of a grouped queue into their groups. One fetch sorts only a limited number of jobs, so
// it fetches repeatedly.
func (s *Space) sort(ctx context.Context, name string) error {
	if grouped, err := s.own.HExists(ctx, store.Of(s.jobs).Keys.Of(name, "meta"), "grouped").Result(); err != nil || !grouped {
		return err
	}
	for before := int64(-1); ; {
		left, err := store.Of(s.jobs).Unsorted(ctx, name)
		if err != nil || left == 0 || left == before {
			return err
		}
		if _, err := s.fetch(ctx, name, jobrun.Fetch{}); err != nil {
			return err
		}
		before = left
	}
}

// fetch sends one request at a time: many goroutines may use a Space, and Redis refuses
// requests that arrive out of order.
func (s *Space) fetch(ctx context.Context, name string, x jobrun.Fetch) (*jobrun.FetchReply, error) {
	s.sending.Lock()
	defer s.sending.Unlock()
	return s.session.Fetch(ctx, name, x)
}

// waits reports whether a job with a handler is waiting.
func (s *Space) waits(ctx context.Context, name string, handlers map[string]Handled) (bool, error) {
	for r, err := range s.jobs.Jobs(ctx, name, queue.Waiting) {
		if err != nil || handlers[r.Kind].handler != nil {
			return err == nil, err
		}
	}
	return false, nil
}

// whyNone explains an empty fetch. It returns nil if no job with a handler waits, if the queue is
// paused or at its limit, or if groups or a rate may hold the job back.
func (s *Space) whyNone(ctx context.Context, name string, handlers map[string]Handled) error {
	if found, err := s.waits(ctx, name, handlers); err != nil || !found {
		return err
	}
	q, err := s.jobs.Queue(ctx, name)
	isAtLimit := q.Limit > 0 && q.Active >= q.Limit
	if err != nil || q.Paused || q.Grouped || isAtLimit {
		return err
	}
	return fmt.Errorf("queue %s: too many jobs of other kinds are ahead of the first one with a handler", name)
}

// run runs one attempt and records its result. If stale is not nil, Overlap runs that claim at the same time.
// isSecond is true if Twice has already dropped a completion of this attempt, so that the next completion
// counts.
func (s *Space) run(t testing.TB, ctx context.Context, c, stale *jobrun.Claim, h jobrun.Handler, isSecond bool) (*Outcome, error) {
	end, err := s.handleBeside(t.Context(), c, stale, h)
	if err != nil {
		return nil, err
	}
	result, returned := end.result, end.returned
	// Twice simulates two crashes: one before a save, and one before the first completion is recorded. After
	// either, the job runs again. A job with one attempt is exempt, because a node never runs it twice.
	dropped := end.attempt.dropped.Load()
	dropsCompletion := s.twice && !isSecond && result.Verb == jobdata.OutcomeComplete && c.MaxAttempts != 1
	if dropped || dropsCompletion {
		if again, err := s.nextRun(ctx, c); err != nil {
			return nil, err
		} else if again != nil {
			return s.run(t, ctx, again, nil, h, isSecond || !dropped)
		}
	}
	written, _ := store.Of(s.jobs).ReadOutput(ctx, c.Queue, c.ID, store.OutputQuery{}) // none if the job was removed
	x, err := s.fetch(ctx, c.Queue, jobrun.Fetch{Settle: []*jobrun.Result{result}})
	if err != nil {
		return nil, err
	}
	o := &Outcome{Info: c.Info, Ended: result.Verb, Hold: jobrun.HoldOf(c), Err: returned, Added: jobrun.AddedBy(c)}
	o.Result, o.Progress, o.Log = jobrun.OutputOf(c)
	for _, piece := range written.Pieces {
		o.Output += string(piece.Text)
	}
	switch x.Verdicts[0] {
	case store.AckSettled:
		o.State = result.Verb.State()
	case store.AckCancelled:
		o.State = queue.Cancelled
	}
	if o.State == queue.Delayed {
		o.Delay = (result.Delay + time.Millisecond - 1).Truncate(time.Millisecond)
	}
	return o, nil
}

// define gives a job the options of its kind's definition, as a node does.
func (s *Space) define(ctx context.Context, c *jobrun.Claim, k Handled) (err error) {
	k.defined.Apply(c)
	if jobrun.NeedsDefinition(c) {
		_, err = jobrun.StoreDefinitions(ctx, store.Of(s.jobs), c)
	}
	return err
}
