package load

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A producer is a process of its own, so that a fault can kill it like any application. It makes its share of the
// planned calls, each at its time. It repeats an enqueue that failed for a passing reason, such as an outage of
// Redis, if that cannot store the job twice. After a kill, a new process reads the history and continues where the
// old one stopped.

// Options say which part of a run's plan a producer does, and how.
type Options struct {
	Dir    string // the run's folder: run.json gives seed, settings and Begin; client.jsonl gets the calls
	Number int    // the producer, from 1 to Work.Producers; the next number is the operator
	Redis  string // address for queue.Open
	Prefix string // of the namespace; default "kelpie"
	Kelpie string // program for the calls of the command line; default this one

	InFlight int // calls at a time; default Work.InFlight
}

// OperatorName is the name of the operator's process and of its calls.
const OperatorName = "operator"

// Pauses before a call is repeated. Together with Options.InFlight they limit the rate of
// calls while Redis is away.
const (
	firstPause   = 250 * time.Millisecond
	longestPause = time.Second
)

// reviveTries is how often a producer tries to revive a job that is not dead yet.
const reviveTries = 4

// producer makes the calls of one part of the plan. The mutex guards what its calls share.
type producer struct {
	Options
	name  string
	jobs  *queue.Client
	calls *history.Writer
	begin int64 // the run's Begin, on the clock of history.Now
	total int   // items in the plan

	replicas int // how many replicas each enqueue waits for

	mu    sync.Mutex
	ids   map[int]string // by item: id of the job that it enqueued
	tries map[int]int    // by item: calls so far
	done  map[int]bool   // by item: an earlier process of this producer has finished it

	repeating sync.Map // by item: whether its enqueue is being repeated, so that its job may still come

	failed context.CancelCauseFunc // stops all calls when the history cannot be written
}

// Produce makes the calls of one producer and returns when all items are done. When ctx ends
// first, it records running calls as unknown and returns the cause.
func Produce(ctx context.Context, o Options) error {
	var run history.Run
	err := history.Load(filepath.Join(o.Dir, history.RunFile), &run)
	if err != nil {
		return err
	}
	n, name := max(run.Settings.Work.Producers, 1), fmt.Sprintf("p%d", o.Number)
	if run.Settings.Work.Operator && o.Number == n+1 {
		o.InFlight, name, n = 1, OperatorName, n+1 // a resume must come after its pause
	}
	if o.Number < 1 || o.Number > n {
		return fmt.Errorf("producer %d: the run has 1 to %d", o.Number, n)
	}
	if o.Kelpie == "" {
		if o.Kelpie, err = os.Executable(); err != nil {
			return err
		}
	}
	rdb, err := queue.Open(o.Redis)
	if err != nil {
		return err
	}
	defer rdb.Close()
	jobs, err := queue.New(rdb, queue.Options{Prefix: o.Prefix})
	if err != nil {
		return err
	}
	defer jobs.Close()
	calls, err := history.Append(filepath.Join(o.Dir, history.ClientFile))
	if err != nil {
		return err
	}
	defer calls.Close()
	plan := Plan(run.Seed, run.Settings)
	p := &producer{
		Options: o, name: name, jobs: jobs, calls: calls, total: len(plan), replicas: run.Settings.Work.WaitReplicas,
		begin: cmp.Or(run.Begin, history.Now()), ids: map[int]string{}, tries: map[int]int{}, done: map[int]bool{},
	}
	p.InFlight, p.Prefix = cmp.Or(o.InFlight, run.Settings.Work.InFlight, 32), store.Of(jobs).Prefix()
	if err := p.resume(plan); err != nil {
		return err
	}
	return p.run(ctx, p.share(plan))
}

// resume reads from client.jsonl the calls that earlier processes of this producer have made, so that finished
// items are not done again. A call without an end has an unknown outcome.
func (p *producer) resume(plan []Item) error {
	var ops []history.Op
	if err := history.Lines(filepath.Join(p.Dir, history.ClientFile), &ops); err != nil {
		return err
	}
	last := map[int]ending{} // by item: how its last call ended
	for _, op := range ops {
		if op.Client != p.name || op.N < 1 {
			continue // another producer's
		}
		item, try := p.item(op.N)
		p.tries[item] = max(p.tries[item], try+1)
		e := ending{called: true, phase: op.Phase, final: op.Error == Exists || op.Error == history.Duplicate}
		if op.Phase == history.Invoke {
			e.phase = history.Unknown
		}
		if last[item] = e; op.ID != "" && op.Verb == Enqueue {
			p.ids[item] = op.ID
		}
	}
	for _, it := range plan {
		if e, called := last[it.N]; called {
			p.done[it.N] = !p.shouldRepeat(it, e)
		}
	}
	return nil
}

// share returns the items that this producer still has to do, grouped by calls.
func (p *producer) share(plan []Item) (calls [][]Item) {
	at := map[int]int{} // group -> index in calls
	for _, it := range plan {
		if it.Producer != p.Number || p.done[it.N] {
			continue
		}
		if i, ok := at[it.Group]; ok && it.Group != 0 {
			calls[i] = append(calls[i], it)
			continue
		}
		at[it.Group] = len(calls)
		calls = append(calls, []Item{it})
	}
	return calls
}

// run starts each call at its time, if fewer than InFlight are running.
func (p *producer) run(ctx context.Context, calls [][]Item) error {
	ctx, p.failed = context.WithCancelCause(ctx)
	defer p.failed(nil)
	slots := make(chan struct{}, p.InFlight)
	var wg sync.WaitGroup
	defer wg.Wait()
	for _, call := range calls {
		if err := history.Sleep(ctx, call[0].At-p.elapsed()); err != nil {
			return err
		}
		select {
		case slots <- struct{}{}:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		wg.Go(func() {
			defer func() { <-slots }()
			p.callUntilDone(ctx, call)
		})
	}
	wg.Wait()
	return context.Cause(ctx)
}

// elapsed is the time since Begin, negative before it.
func (p *producer) elapsed() time.Duration {
	return time.Duration(history.Now()-p.begin) * time.Microsecond
}

// callUntilDone repeats a call until each item is done, or ctx ends.
func (p *producer) callUntilDone(ctx context.Context, items []Item) {
	for wait := firstPause; ; wait = min(2*wait, longestPause) {
		ends, err := p.call(ctx, items)
		if err != nil {
			p.failed(fmt.Errorf("the history cannot be written: %w", err))
			return
		}
		var left []Item
		for i, it := range items {
			if p.shouldRepeat(it, ends[i]) {
				left = append(left, it)
			}
		}
		if len(left) == 0 || history.Sleep(ctx, wait) != nil {
			return
		}
		items = left
	}
}

// shouldRepeat reports whether the call of an item is to be repeated.
func (p *producer) shouldRepeat(it Item, e ending) bool {
	switch {
	case it.Verb == history.Signal: // the job would otherwise keep waiting for the signal
		return e.phase != history.OK && !e.final
	case !e.called || e.phase == history.OK:
		return false
	case it.whole(): // an action on a whole queue does no harm if it is done twice
		return true
	case it.Verb == Revive:
		p.mu.Lock()
		defer p.mu.Unlock()
		return e.phase == history.Fail && p.tries[it.N] < reviveTries
	case it.Verb != Enqueue:
		return false
	case e.phase == history.Unknown:
		return it.ID != ""
	}
	return !e.final
}

// nextNumber returns the number (Op.N) of an item's next call, and counts the try. In a plan of 1,000 items, the
// calls of item 7 have the numbers 7, 1007, 2007 and so on.
func (p *producer) nextNumber(it Item) int {
	p.mu.Lock()
	defer p.mu.Unlock()
	n := it.N + p.tries[it.N]*p.total
	p.tries[it.N]++
	return n
}

// item is the reverse of nextNumber: it returns the item of the call n, and which try that call is, from 0.
func (p *producer) item(n int) (item, try int) { return (n-1)%p.total + 1, (n - 1) / p.total }

// remember keeps the id of an item's job, for the items that change it.
func (p *producer) remember(it Item, id string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ids[it.N] = id
}

func (p *producer) jobOf(item int) string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ids[item]
}
