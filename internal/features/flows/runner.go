package flows

import (
	"context"
	"crypto/rand"
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// This file contains the Runner, which the sweeper (the leader among the nodes) uses to advance all flows of a
// namespace. The Runner owns what the passes (pass.go) of different flows share: the senders, the rate limit for
// scans, and the list of queues that do not answer.
//
// Example: on a Redis Cluster, the master with the queue "images" stops answering. The first passes that call
// this queue wait 3 s for their timeout. After that, calls to "images" fail at once, so the passes do not use up
// their slots by waiting, and steps in other queues go on. A probe asks the queue for its time, with pauses of
// 250 ms, and allows calls again after the first answer.

const (
	// passesAtOnce is how many passes run at the same time, and so how many can share a call (share.go).
	passesAtOnce = 256
	// largeAtOnce is how many of these passes may work on large flows, whose calls need a connection each. If the
	// client waits until a replica has confirmed each reply, as it does with Sentinels, the limit is
	// largeIfConfirmed instead. Each call then takes longer, and concurrent calls share a connection.
	largeAtOnce      = 8
	largeIfConfirmed = 64

	// Connections is the size of the connection pool that a node gives to its Runner: one connection for each pass
	// of a large flow, and one that reads the ends of jobs.
	Connections = largeAtOnce + 1

	scanRate     = 20_000                 // how many unchanged jobs all scans together may check in a second: see pace
	callTimeout  = 3 * time.Second        // the timeout of a call to a queue
	retryEvery   = time.Second            // the pause after a failure, and the longest pause between two reads of "due"
	retryAtLeast = 10 * time.Second       // the pause after a failed pass if other flows are due all the time
	probeEvery   = 250 * time.Millisecond // the pause between two probes of a queue that does not answer
)

// Runner advances flows for the sweeper. Between two passes it keeps nothing about a flow, except hints (the ids
// of jobs that may have ended), the times of failed calls, and copies of small jobs (recall.go).
type Runner struct {
	client   *queue.Client
	store    *store.Store
	report   func(error)
	senders  chan *sender  // the free senders; each pass borrows one, so their number limits the concurrent passes
	large    chan struct{} // has a value for each running pass of a large flow
	calls    gatherer
	recalled recall
	ends     *endReader
	wake     chan struct{} // one slot: a flow has hints
	poked    chan struct{} // one slot: a flow may be due
	tasks    sync.WaitGroup
	queues   registry
	full     sync.Map // the queues that have refused jobs for lack of memory
	setbacks setbacks
	inDoubt  atomic.Bool // calls may have been lost without an error, so the watch (watch.go) must check all flows

	mu         sync.Mutex       // guards all below
	running    bool             // Run was called, so scans are paced and unreachable queues are probed
	settles    bool             // Settle was called, so calls get a longer timeout: no later pass would make up for them
	away       map[string]error // the queues that do not answer, each with the error that its calls return at once
	scansUntil time.Time        // the scans so far have used up scanRate until this time
}

// NewRunner returns a Runner, and does no I/O. The Runner calls report with each error of its work, and with nil
// after a pass in which all calls succeeded. report may be nil.
func NewRunner(c *queue.Client, report func(error)) *Runner {
	large := largeAtOnce
	if store.Of(c).Sentinel.Confirms() {
		large = largeIfConfirmed
	}
	r := &Runner{
		client: c, store: store.Of(c), report: report, senders: make(chan *sender, passesAtOnce), large: make(chan struct{}, large),
		wake: make(chan struct{}, 1), poked: make(chan struct{}, 1), away: map[string]error{},
	}
	if report == nil {
		r.report = func(error) {}
	}
	r.setbacks.byUID = map[string]setback{}
	r.calls.patience = gatherFor
	r.calls.open = map[callKind]*sharedCall{}
	r.ends = newEndReader(r.store, r.wake)
	name := rand.Text()[:13]
	for i := range passesAtOnce {
		r.senders <- &sender{store: r.store, queues: &r.queues, id: "f" + name + strconv.Itoa(i)}
	}
	return r
}

// Poke makes Run look for due flows now.
func (r *Runner) Poke() {
	notify(r.poked)
	notify(r.ends.poked)
}

// notify signals a channel with one slot. It never blocks, because a signal that is still pending has the same
// effect.
func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Pass makes one pass over a flow. hints are the ids of jobs that may have ended. If the maximum number of
// passes is running, Pass first waits for one of them to end.
func (r *Runner) Pass(ctx context.Context, uid string, hints []string) (Outcome, error) {
	r.calls.count(+1)
	return r.countedPass(ctx, uid, hints)
}

// countedPass is Pass for a caller that has already counted the pass in r.calls.
func (r *Runner) countedPass(ctx context.Context, uid string, hints []string) (Outcome, error) {
	defer r.calls.count(-1)
	p := &pass{runner: r, sender: <-r.senders, ages: map[string]int64{}}
	defer func() { r.senders <- p.sender }()
	return p.run(ctx, uid, hints)
}

// awaitTurnIfLarge limits how many passes work on large flows at once, because each of their calls can move 1 MiB and
// keep Redis busy for milliseconds. Call done at the end of the pass.
func (r *Runner) awaitTurnIfLarge(f *flowrules.Flow) (done func()) {
	jobs := 0
	for _, step := range f.Status.Steps {
		jobs += step.Jobs
	}
	if jobs <= maxSharedJobs && f.Bytes <= maxSharedBytes {
		return func() {}
	}
	r.calls.count(-1) // the other passes need not wait for this one meanwhile
	r.large <- struct{}{}
	r.calls.count(+1)
	return func() { <-r.large }
}

// Run advances all flows until ctx ends. Besides the passes, it runs one goroutine that reads the ends of jobs,
// one for the watch, and one for periodic cleanup. It returns when all its goroutines have ended.
func (r *Runner) Run(ctx context.Context) {
	r.mu.Lock()
	r.running = true
	r.mu.Unlock()
	defer r.tasks.Wait()
	// Hints need no confirmed reads, because a pass checks each hint against its queue.
	r.tasks.Go(func() { r.ends.run(sentinel.Unconfirmed(ctx), r.report) })
	r.tasks.Go(func() { r.watch(ctx) })
	r.tasks.Go(func() { r.tidy(ctx) })
	newDispatcher(r).run(ctx)
}

func (r *Runner) isRunning() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.running
}

// Settle makes passes until no flow has a hint or is due, and reports whether it made any. Use it instead of Run
// in a namespace without a sweeper, as package queuetest does.
func (r *Runner) Settle(ctx context.Context) (changed bool, err error) {
	r.mu.Lock()
	r.settles = true
	r.mu.Unlock()
	for d := newDispatcher(r); ; {
		if found, err := d.readDue(ctx); !found {
			return changed, err
		}
		ends, err := r.ends.read(ctx, -1)
		if err != nil {
			return changed, err
		}
		d.startPasses(ctx)
		// If the read has returned ends but no pass has started, those jobs belonged to no flow. Read on, because
		// the next page of ends may contain jobs of flows.
		if len(d.busy) == 0 && ends == 0 {
			return changed, nil
		}
		changed = changed || len(d.busy) > 0
		if err := d.finishAll(); err != nil {
			return changed, err
		}
	}
}

// Needed reports whether the namespace has any flow, and so needs a Runner.
func (r *Runner) Needed(ctx context.Context) bool {
	return r.store.Redis.ZCard(ctx, r.store.Keys.Flow("", "due")).Val() > 0
}

// pace returns for how many ms a flow must pause after it has checked the given number of jobs without finding a
// change, or has removed that many jobs during its deletion. All flows share scanRate, so that this background
// work puts a bounded load on Redis. A page of 500 jobs costs 25 ms, which are added to the pauses that other
// flows have not used up yet. Without Run there is no pause.
func (r *Runner) pace(jobs int) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.running || jobs <= 0 {
		return 0
	}
	wait := max(time.Until(r.scansUntil), 0) + time.Duration(jobs)*time.Second/scanRate
	r.scansUntil = time.Now().Add(wait)
	return wait.Milliseconds()
}

// onQueue makes a call to a queue, with a timeout. If the queue is unreachable, onQueue starts a probe. Until
// the queue answers that probe, further calls return the same error at once, so that their timeouts do not delay
// the work on other queues. Without Run there are no probes, and each call is tried.
func (r *Runner) onQueue(ctx context.Context, name string, call func(context.Context) error) error {
	r.mu.Lock()
	err, limit := r.away[name], callTimeout
	if r.settles {
		limit = time.Minute
	}
	r.mu.Unlock()
	if err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	err = call(limited)
	r.mu.Lock()
	defer r.mu.Unlock()
	if errors.Is(err, jobdata.ErrUnreachable) && r.running && r.away[name] == nil {
		r.away[name] = err
		r.tasks.Go(func() { r.probe(ctx, name) })
	}
	return err
}

// probe asks an unreachable queue for its time until it answers or ctx ends, and then allows calls to it again.
func (r *Runner) probe(ctx context.Context, name string) {
	for sleep(ctx, probeEvery, nil) {
		if _, err := r.store.NowOf(ctx, name); err == nil {
			break
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.away, name)
}
