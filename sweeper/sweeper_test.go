package sweeper

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

func TestNewNamesAllFaultsAtOnce(t *testing.T) {
	t.Parallel()
	_, err := New(Options{Silence: -time.Second, Lease: -2 * time.Second})
	if err == nil {
		t.Fatal("was allowed")
	}
	for _, want := range []string{"space", "poke", "lock", "watch", "session", "silence -1s", "lease -2s"} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("no word about %s in:\n%v", want, err)
		}
	}
}

func TestDefaults(t *testing.T) {
	t.Parallel()
	o := Options{}.withDefaults()
	if o.Silence != 2*time.Second || o.Lease != 15*time.Second || o.Held() != "" || (&Sweeper{o: o}).askWitness(t.Context(), "x") {
		t.Errorf("%+v", o)
	}
}

// tenancy is a term that is valid until it resigns, even without the lock.
type tenancy struct {
	value  string
	epoch  atomic.Int64
	cancel context.CancelCauseFunc
}

func (f *tenancy) Value() string          { return f.value }
func (f *tenancy) Valid() bool            { return true }
func (f *tenancy) SetEpoch(epoch int64)   { f.epoch.Store(epoch) }
func (f *tenancy) Resign(cause error)     { f.cancel(cause) }
func lockValue(token, node string) string { return (token + strings.Repeat("0", 22))[:22] + node }

// occupy runs a term of n with the given value of the lock. cause returns why
// it ended.
func (n *node) occupy(value string) (cause func() error, stop func()) {
	ctx, cancel := context.WithCancelCause(n.w.ctx)
	var wg sync.WaitGroup
	wg.Go(func() { n.runTerm(ctx, &tenancy{value: value, cancel: cancel}) })
	stop = func() {
		cancel(context.Canceled)
		wg.Wait()
		n.waiters.Wait()
	}
	n.w.t.Cleanup(stop)
	return func() error { return context.Cause(ctx) }, stop
}

// C148: a sweeper is paused for longer than the lock lasts, and then continues.
func TestAStaleSweeperIsFencedAndResigns(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		w.must(store.Of(w.client).Register(w.ctx, "q"))
		stale, next := w.node("n1-a"), w.node("n2-b")
		w.must(w.rdb.Set(w.ctx, store.Of(w.client).SweeperKey(), lockValue("old", "n1-a"), 0).Err())
		over, _ := stale.occupy(lockValue("old", "n1-a"))
		w.pass(2 * time.Second)
		stale.line.breakBy(func(string) error { return errors.New("stopped") }) // neither sees nor does anything
		w.must(w.rdb.Set(w.ctx, store.Of(w.client).SweeperKey(), lockValue("new", "n2-b"), 0).Err())
		next.occupy(lockValue("new", "n2-b"))
		w.pass(9 * time.Second)
		promoted := stale.Stats().Promoted
		epoch, err := w.rdb.HGet(w.ctx, w.key("q", "meta"), "epoch").Int64()
		w.must(err)
		w.enqueue("q", 50, queue.JobOptions{Delay: 500 * ms})
		stale.line.breakBy(nil)
		w.pass(time.Second)
		if cause := over(); !errors.As(cause, new(*store.FencedError)) {
			t.Errorf("a second after it woke its cause to resign is %v", cause)
		}
		s := stale.Stats()
		if s.Promoted != promoted || s.Fenced == 0 || s.Sweeping {
			t.Errorf("the stale one did something: %+v", s)
		}
		if got := next.Stats(); got.Promoted != 50 || got.Epoch != epoch {
			t.Errorf("the next one: %+v, epoch in the queue %d", got, epoch)
		}
	})
}

// After Redis has lost its latest writes, a queue may have seen a higher epoch than Redis
// remembers.
func TestTheHolderOfTheLockContinuesWithAHigherEpoch(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		id := w.enqueue("q", 1, queue.JobOptions{Delay: ms})[0]
		seen := time.Now().Add(time.Hour).UnixMicro()
		w.must(w.rdb.HSet(w.ctx, w.key("q", "meta"), "epoch", seen).Err())
		n := w.node("n1-a").start()
		w.pass(2 * time.Second)
		s := n.Stats()
		if !s.Sweeping || s.Fenced == 0 || s.Epoch <= seen || s.Tenures != 1 {
			t.Errorf("%+v, seen %d", s, seen)
		}
		if got := w.state("q", id); got != queue.Waiting {
			t.Errorf("it is %s", got)
		}
	})
}

func TestATermWithoutTheLockNeverBegins(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		n := w.node("n1-a")
		over, _ := n.occupy(lockValue("none", "n1-a"))
		w.pass(time.Second)
		if !errors.Is(over(), jobdata.ErrLockLost) || n.line.calls("promote") != 0 {
			t.Errorf("cause %v, %d promotions", over(), n.line.calls("promote"))
		}
	})
}

// Two sweepers at once, both with the value of the lock. Each makes a higher epoch than
// the other again and again, and both work all the time.
func TestTwoSweepersAtOnceAreHarmless(t *testing.T) {
	w := onRedis(t)
	value := lockValue("both", "n1-a")
	w.must(w.rdb.Set(w.ctx, store.Of(w.client).SweeperKey(), value, 0).Err())
	queues := []string{"a", "b", "c"}
	ids := map[string][]string{}
	for _, q := range queues {
		w.register("dead-" + q)
		ids[q] = w.enqueue(q, 300, queue.JobOptions{})
		w.claim("dead-"+q, q, 300)
		_, err := store.Of(w.client).MarkDead(w.ctx, "dead-"+q, w.beatOf("dead-"+q))
		w.must(err)
		for d := range 10 {
			ids[q] = append(ids[q], w.enqueue(q, 60, queue.JobOptions{Delay: time.Duration(100+d*50) * ms})...)
		}
	}
	one, two := w.node("n1-a"), w.node("n2-b")
	_, stopOne := one.occupy(value)
	_, stopTwo := two.occupy(value)
	w.eventually("all is done", func() bool {
		for _, q := range queues {
			if i := w.info(q); i.Waiting != 900 || i.Delayed+i.Active != 0 {
				return false
			}
		}
		return true
	})
	stopOne()
	stopTwo()
	a, b := one.Stats(), two.Stats()
	if got := a.Promoted + b.Promoted; got != 1800 {
		t.Errorf("%d promotions of 1800 jobs", got)
	}
	if got := a.Reclaimed + b.Reclaimed; got != 900 {
		t.Errorf("%d reclaims of 900 jobs", got)
	}
	if a.Fenced+b.Fenced == 0 {
		t.Error("they never met")
	}
	for _, q := range queues {
		w.conserved(q, ids[q])
		if i := w.info(q); i.Totals.Stalled != 300 || i.Totals.Promoted != 600 {
			t.Errorf("%s: %+v", q, i.Totals)
		}
	}
}

func (w *world) beatOf(session string) int64 {
	w.t.Helper()
	beat, _, err := store.Of(w.client).LastBeat(w.ctx, session)
	w.must(err)
	return beat
}

func TestARepeatedFailureIsLoggedLessOften(t *testing.T) {
	t.Parallel()
	testkit.Bubble(t, func(t *testing.T) {
		book := &logbook{}
		failures, began := newFailureTracker(zerolog.New(book)), time.Now()
		var at []time.Duration
		fail := func(n int, between time.Duration) {
			for range n {
				before := book.count("trying again")
				failures.report("promote", "q", errors.New("no answer"))
				if book.count("trying again") > before {
					at = append(at, time.Since(began))
				}
				time.Sleep(between) // virtual
			}
		}
		fail(600, 100*time.Millisecond)
		if got := fmt.Sprint(at); got != "[0s 1s 3s 7s 15s 30s 45s]" {
			t.Errorf("logged at %s, want seven lines in a minute", got)
		}
		failures.report("audit", "q", errors.New("no answer"))
		if n := book.count("trying again"); n != 8 {
			t.Errorf("%d lines, want that another step is news", n)
		}
		at, began = nil, time.Now()
		time.Sleep(quietEnough) // virtual
		fail(2, time.Second)
		if got := fmt.Sprint(at); got != "[5s 6s]" {
			t.Errorf("after a pause it was logged at %s, want at once", got)
		}
		time.Sleep(staleAfter / 2) // virtual
		if failures.failing() != "promote: no answer" {
			t.Errorf("%q fails, want only steps that were tried recently", failures.failing())
		}
		if failures.clearAll(); failures.failing() != "" {
			t.Errorf("%q fails after the term", failures.failing())
		}
	})
}
