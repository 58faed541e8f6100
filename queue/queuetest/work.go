package queuetest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Outcome is what became of a job that ran.
type Outcome struct {
	queue.Info // of the job and this attempt of it
	// Ended is how the attempt ended: completed, retried, dead, snoozed or released.
	// As a state it compares with others: o.Ended.State() == queue.Dead.
	Ended store.Outcome
	// State is where the job is now. A job that completed or was cancelled is
	// forgotten at once unless it has a retention. Empty: the result was refused,
	// since the job was removed meanwhile.
	State queue.State
	Delay time.Duration // until it runs again, where State is Delayed; whole milliseconds
	Err   error         // what the handler returned; a *queue.PanicError if it panicked
}

// String is a sentence for messages of tests.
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

// Work runs the next due job of a kind, in whatever queue it is, through a
// handler, and settles it as a node would. It fails the test if none is due.
//
// The handler runs on a goroutine of its own. Its context ends when the
// attempt's timeout is over, by this clock or by that of the process, and when
// the job is cancelled; one that does not return within a second more is left
// behind. A t.Fatal or t.Skip in it ends the test, after the settlement.
func Work[In any](t testing.TB, s *Space, kind queue.Kind[In], h func(context.Context, *queue.Job[In]) error) Outcome {
	t.Helper()
	o, err := s.work(t, map[string]queue.Handler{kind.Name(): kind.Handler(h)})
	switch {
	case err != nil:
		t.Fatalf("queuetest: %v", err)
	case o == nil:
		t.Fatalf("no job of kind %s is due; %s", kind.Name(), s.there(t, kind.Name()))
	}
	return *o
}

// Handled is a kind with its handler, for Drain.
type Handled struct {
	kind    string
	handler queue.Handler
}

// On says which handler runs the jobs of a kind.
func On[In any](kind queue.Kind[In], h func(context.Context, *queue.Job[In]) error) Handled {
	return Handled{kind.Name(), kind.Handler(h)}
}

// drainMost bounds a Drain.
const drainMost = 10_000

// Drain runs jobs of these kinds one after the other, as Work does, until none
// of them is due, those included that the handlers add meanwhile, and returns
// what became of them. Jobs of other kinds stay where they are. It fails the
// test after 10,000 jobs.
func Drain(t testing.TB, s *Space, kinds ...Handled) []Outcome {
	t.Helper()
	handlers := map[string]queue.Handler{}
	for _, k := range kinds {
		handlers[k.kind] = k.handler
	}
	var all []Outcome
	for range drainMost {
		o, err := s.work(t, handlers)
		if err != nil {
			t.Fatalf("queuetest: %v", err)
		}
		if o == nil {
			return all
		}
		all = append(all, *o)
	}
	t.Fatalf("%d jobs have run, and more are due: does a handler enqueue jobs without end?", drainMost)
	return nil
}

// work runs the next due job of these kinds; nil: there is none.
func (s *Space) work(t testing.TB, handlers map[string]queue.Handler) (*Outcome, error) {
	ctx := context.WithoutCancel(t.Context())
	queues, err := s.jobs.QueueNames(ctx)
	if err != nil {
		return nil, err
	}
	for _, q := range queues {
		c, err := s.claim(ctx, q, handlers)
		if err != nil {
			return nil, err
		}
		if c != nil {
			return s.run(t, ctx, c, handlers[c.Kind])
		}
	}
	return nil, nil
}

// claim takes the first waiting job of these kinds; nil: there is none, or the
// queue gives nothing out now. What is before it keeps its place.
func (s *Space) claim(ctx context.Context, name string, handlers map[string]queue.Handler) (*queue.Claim, error) {
	s.picking.Lock()
	defer s.picking.Unlock()
	for {
		if err := s.promote(ctx, name); err != nil {
			return nil, err
		}
		others, found, err := s.before(ctx, name, handlers)
		if err != nil || !found {
			return nil, err
		}
		x, err := s.exchange(ctx, name, store.Fetch{Want: 1, Suspects: store.Room{Free: 1, All: 1}, Kinds: others})
		switch {
		case err != nil:
			return nil, err
		case len(x.Claims) == 0:
			return nil, s.whyNone(ctx, name)
		case handlers[x.Claims[0].Kind] != nil:
			return x.Claims[0], nil
		}
		back := []*store.Result{x.Claims[0].Released()} // it came in between
		if _, err := s.exchange(ctx, name, store.Fetch{Settle: back}); err != nil {
			return nil, err
		}
	}
}

// exchange sends one exchange at a time: many goroutines may work on a space, and
// turns that overtake each other are refused.
func (s *Space) exchange(ctx context.Context, name string, x store.Fetch) (*store.FetchReply, error) {
	s.sending.Lock()
	defer s.sending.Unlock()
	return s.session.Fetch(ctx, name, x)
}

// before returns the kinds of the jobs that wait before the first one of these,
// each with no claim at all, and whether there is such a first one.
func (s *Space) before(ctx context.Context, name string, handlers map[string]queue.Handler) (others map[string]int, found bool, err error) {
	others = map[string]int{}
	for r, err := range s.jobs.Jobs(ctx, name, queue.Waiting) {
		if err != nil {
			return nil, false, err
		}
		if handlers[r.Kind] != nil {
			return others, true, nil
		}
		others[r.Kind] = 0
	}
	return nil, false, nil
}

// whyNone is an error where a job waits, may run and was not given out.
func (s *Space) whyNone(ctx context.Context, name string) error {
	q, err := s.jobs.Queue(ctx, name)
	if err != nil || q.Paused || q.Limit > 0 && q.Active >= q.Limit {
		return err
	}
	return fmt.Errorf("queue %s: more jobs of other kinds are before the first one with a handler than an exchange looks through", name)
}

// run is one attempt, to its settlement.
func (s *Space) run(t testing.TB, ctx context.Context, c *queue.Claim, h queue.Handler) (*Outcome, error) {
	a := s.begin(t.Context(), c)
	defer s.free(a)
	ended := make(chan error, 1) // one that is left behind finds room
	go c.Run(a.ctx, h, func(err error) { ended <- err })
	settlement, returned, err := s.await(ctx, a, ended)
	if err != nil {
		return nil, err
	}
	x, err := s.exchange(ctx, c.Queue, store.Fetch{Settle: []*store.Result{settlement}})
	if err != nil {
		return nil, err
	}
	o := &Outcome{Info: c.Info, Ended: settlement.Verb, Err: returned}
	switch x.Verdicts[0] {
	case store.AckSettled:
		o.State = settlement.Verb.State()
	case store.AckCancelled:
		o.State = queue.Cancelled
	}
	if o.State == queue.Delayed {
		o.Delay = (settlement.Delay + time.Millisecond - 1).Truncate(time.Millisecond)
	}
	if p, ok := errors.AsType[*queue.PanicError](returned); ok && p.Stack == nil && (t.Failed() || t.Skipped()) { // the handler called t.Fatal or t.Skip
		t.FailNow()
	}
	return o, nil
}
