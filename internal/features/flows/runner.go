package flows

import (
	"context"
	"crypto/rand"
	"errors"
	"strconv"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	passesAtOnce = 8
	// passesIfShared holds where replies are confirmed. Calls take long there, and concurrent ones share a connection.
	passesIfShared = 64

	// Connections is the most connections to Redis that a Runner uses: those for concurrent passes, and one
	// that reads the ends of jobs.
	Connections = passesAtOnce + 1

	scanRate     = 20_000 // jobs a second that all scans check without effect
	callTimeout  = 3 * time.Second
	retryEvery   = time.Second      // after a failed pass
	retryAtLeast = 10 * time.Second // the same, if other flows are due all the time
	probeEvery   = 250 * time.Millisecond
)

// Runner advances flows for the sweeper. Between two passes it keeps nothing about a flow, except hints and
// the times of failed calls.
type Runner struct {
	client   *queue.Client
	store    *store.Store
	report   func(error)
	senders  chan *sender
	ends     *endReader
	wake     chan struct{} // one slot: a flow has hints
	poked    chan struct{} // one slot: a flow may be due
	tasks    sync.WaitGroup
	queues   registry
	full     sync.Map // the queues that have refused jobs for lack of memory
	setbacks setbacks

	mu         sync.Mutex // guards all below
	running    bool       // Run runs, so scans are paced and failing queues are probed
	settles    bool       // Settle is used, so no later pass makes up for a call that was given up
	away       map[string]error
	scansUntil time.Time // the scans so far have used their rate until then
}

// NewRunner returns a Runner. report gets the error of each pass, or nil. It does no I/O.
func NewRunner(c *queue.Client, report func(error)) *Runner {
	passes := passesAtOnce
	if c.Store().Sentinel.Confirms() {
		passes = passesIfShared
	}
	r := &Runner{
		client: c, store: c.Store(), report: report, senders: make(chan *sender, passes),
		wake: make(chan struct{}, 1), poked: make(chan struct{}, 1), away: map[string]error{},
	}
	if report == nil {
		r.report = func(error) {}
	}
	r.setbacks.byUID = map[string]setback{}
	r.ends = newEndReader(r.store, r.wake)
	name := rand.Text()[:13]
	for i := range passes {
		r.senders <- &sender{store: r.store, queues: &r.queues, id: "f" + name + strconv.Itoa(i)}
	}
	return r
}

// Poke makes Run look for due flows now.
func (r *Runner) Poke() {
	notify(r.poked)
	notify(r.ends.poked)
}

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Pass makes one pass over a flow. hints are the ids of jobs that may have ended.
func (r *Runner) Pass(ctx context.Context, uid string, hints []string) (Outcome, error) {
	p := &pass{runner: r, sender: <-r.senders, ages: map[string]int64{}}
	defer func() { r.senders <- p.sender }()
	return p.run(ctx, uid, hints)
}

// Run makes passes until ctx ends.
func (r *Runner) Run(ctx context.Context) {
	r.mu.Lock()
	r.running = true
	r.mu.Unlock()
	defer r.tasks.Wait()
	r.tasks.Go(func() { r.ends.run(sentinel.Unconfirmed(ctx), r.report) }) // a pass checks each hint
	r.tasks.Go(func() { r.tidy(ctx) })
	newDispatcher(r).run(ctx)
}

func (r *Runner) isRunning() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.running
}

// Settle makes passes until no flow has a hint or is due, and reports whether it made any. Use it instead of
// Run in a namespace without a sweeper.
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
		if len(d.busy) == 0 && ends == 0 { // a page of ends may have only other jobs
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

// pace returns how long (ms) a scan must pause after it has checked some jobs without effect.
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

// onQueue makes a call to a queue. A queue that has not answered gets no calls until it answers a
// probe, so that its time-outs do not delay the other queues.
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
	if errors.Is(err, store.ErrUnreachable) && r.running && r.away[name] == nil {
		r.away[name] = err
		r.tasks.Go(func() { r.probe(ctx, name) })
	}
	return err
}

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
