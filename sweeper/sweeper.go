package sweeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/queue"
)

// Every node creates a Sweeper and calls Run, but only the node that wins the election does the work. Run competes
// for the lock. Each time that it wins, runTerm starts the loops that doc.go lists, and they run until the lock is
// lost. Meanwhile every node, elected or not, watches for deaths, because somebody must notice when the sweeper
// itself dies.

// Witness is a second failure detector, which confirms that a silent session is dead. Testify returns false if it
// does not know. It is called from several goroutines, and must return soon after ctx ends. Once a session has been
// silent for Options.Silence, Testify is called after each heartbeat of this node for a second, and then at most
// twice a second.
type Witness interface {
	Testify(ctx context.Context, session string) bool
}

// Options configure a Sweeper. The first five are required.
type Options struct {
	Space   *queue.Client // for all calls but the blocking ones
	Poke    *queue.Client // for one blocking call at a time, with its own connection pool
	Lock    *lock.Lock    // made for Session; its Options.Alive should call Sweeper.Alive
	Session string        // the session of this node; this Sweeper never marks it dead
	Watch   *Watch        // gets the result of each heartbeat of this node

	Witness Witness       // optional; without one, only Lease applies
	Silence time.Duration // a session is dead after this time if a witness confirms it; default 2 s
	Lease   time.Duration // a session is dead after this time without a witness; default 15 s
	Held    func() string // last known holder of the lock, or ""; called from any goroutine, must not block

	// Flows is for the work on flows, which uses up to nine connections. With a pool of its own, a
	// large flow delays no other work. Default: Space.
	Flows *queue.Client

	// TakeOver gets the jobs that a dead session holds in a queue. It takes over those that pull
	// workers still run, and returns the rest, which the Sweeper recovers. It is called from several
	// goroutines, and again with each survey while the session holds jobs. Default: it takes none.
	TakeOver func(ctx context.Context, queue string, ids []string) (rest []string, err error)

	Log zerolog.Logger // default: silent
}

func (o Options) withDefaults() Options {
	o.Silence = cmp.Or(o.Silence, 2*time.Second)
	o.Lease = cmp.Or(o.Lease, 15*time.Second)
	if o.Held == nil {
		o.Held = func() string { return "" }
	}
	return o
}

// check returns all faults in the options at once, each with its field, value and rule.
func (o Options) check() error {
	var faults []error
	rule := func(holds bool, format string, args ...any) {
		if !holds {
			faults = append(faults, fmt.Errorf("sweeper: "+format, args...))
		}
	}
	rule(o.Space != nil, "space: must be given")
	rule(o.Poke != nil, "poke: must be given")
	rule(o.Lock != nil, "lock: must be given")
	rule(o.Watch != nil, "watch: must be given")
	rule(o.Session != "", "session %q: must not be empty", o.Session)
	rule(o.Silence > 0, "silence %v: must be above 0", o.Silence)
	rule(o.Lease >= o.Silence, "lease %v: must be at least silence %v", o.Lease, o.Silence)
	return errors.Join(faults...)
}

// Sweeper is one node's share of the background work. All methods are safe
// for concurrent use.
type Sweeper struct {
	o        Options
	store    sweepstore.Store // the calls to the Redis of Options.Space
	born     time.Time
	count    counters
	failures *failureTracker
	running  sync.Mutex           // held by Run
	term     atomic.Pointer[term] // the present term, or nil
	waiters  sync.WaitGroup       // the goroutines that may outlive a term, such as awaitPokes and runFlows
}

// New returns a Sweeper. It makes no calls and starts no goroutine. The caller
// closes what the options hold. The error names all faults at once.
func New(o Options) (*Sweeper, error) {
	o = o.withDefaults()
	if err := o.check(); err != nil {
		return nil, err
	}
	return &Sweeper{o: o, store: sweepstore.Of(o.Space), born: time.Now(), failures: newFailureTracker(o.Log)}, nil
}

// Run competes for the lock, and does the background work while it holds it. It
// returns when ctx ends. Errors of Redis do not end it; it returns an error
// only if Run is already running. When ctx ends, the lock is released at once,
// but Run waits for a blocking call that can take another second. Closing the
// Redis client of Options.Poke shortens that.
func (s *Sweeper) Run(ctx context.Context) error {
	if !s.running.TryLock() {
		return errors.New("sweeper: Run is already running")
	}
	defer s.running.Unlock()
	ctx, cancel := context.WithCancel(ctx)
	defer s.waiters.Wait()
	defer cancel()
	s.waiters.Go(func() { s.checkDeaths(ctx) })
	return s.o.Lock.Run(ctx, func(ctx context.Context, t *lock.Tenure) error {
		s.runTerm(ctx, t)
		return nil
	})
}

// Alive reports whether the main loops (promote, recover, audit and fire) make progress, whether or not their calls
// succeed. It is true for a candidate, which is a node that is not the sweeper. It does not block.
func (s *Sweeper) Alive() bool {
	t := s.term.Load()
	return t == nil || t.alive(time.Now())
}

// runTerm works as the sweeper until the term ends and all loops have returned.
func (s *Sweeper) runTerm(ctx context.Context, held tenure) {
	s.count.tenures.Add(1)
	defer s.failures.clearAll()
	t := newTerm(s, held)
	if !t.begin(ctx) {
		return
	}
	t.flows = flows.NewRunner(cmp.Or(s.o.Flows, s.o.Space), func(err error) { s.record(ctx, "run flows", err) })
	s.term.Store(t)
	defer s.term.CompareAndSwap(t, nil)
	s.waiters.Go(func() { t.awaitPokes(ctx) })
	var loops sync.WaitGroup
	loops.Go(func() { t.promote(ctx) })
	loops.Go(func() { t.recover(ctx) })
	loops.Go(func() { t.audit(ctx) })
	loops.Go(func() { t.fire(ctx) })
	loops.Go(func() { t.checkSchedules(ctx) })
	loops.Go(func() { t.fold(ctx) })
	s.waiters.Go(func() { t.runFlows(ctx) }) // Flows need no lock, so the end of the term does not wait for them.
	loops.Wait()
}

// Stats is a snapshot for metrics. Counters start at New and never decrease.
type Stats struct {
	Sweeping bool  // this node is the sweeper
	Epoch    int64 // the epoch of the present term; 0 without a term
	HasFlows bool  // the term runs flows, since one was started in this namespace

	Tenures   int64 // times that the lock was held
	Fenced    int64 // calls refused because the queue had seen a higher epoch
	Promoted  int64 // jobs moved from delayed to waiting
	Condemned int64 // sessions declared dead by this node
	Reclaimed int64 // jobs taken from dead sessions
	Forgotten int64 // finished jobs deleted after their retention
	Dropped   int64 // dead jobs deleted because their queue was above its dead limit
	Orphans   int64 // ids of jobs that do not exist, removed
	Strays    int64 // jobs in no list, returned to waiting
	Errors    int64 // calls that failed

	OutputsDeleted int64 // completed jobs whose output was deleted to make room in Redis

	Unserved int64 // waiting jobs in queues that no live node serves; 0 for a candidate

	Schedules ScheduleStats

	Failing   string    // the steps that fail now, with their last errors; "" if none
	LastSweep time.Time // last successful promotion (a broken queue does not count as a failure), or the start of the term; zero before both
}

type counters struct {
	tenures, fenced, promoted, condemned, reclaimed, forgotten, dropped, orphans, strays atomic.Int64
	outputsDeleted                                                                       atomic.Int64

	unserved atomic.Int64 // in the present term

	schedules        scheduler.Counters
	scheduleProblems atomic.Int64
	scheduleHealth   atomic.Pointer[[]scheduler.Health]

	swept atomic.Pointer[time.Time]
}

// Stats returns the present numbers. It makes no calls.
func (s *Sweeper) Stats() Stats {
	c := &s.count
	out := Stats{
		Tenures: c.tenures.Load(), Fenced: c.fenced.Load(), Promoted: c.promoted.Load(),
		Condemned: c.condemned.Load(), Reclaimed: c.reclaimed.Load(), Forgotten: c.forgotten.Load(), OutputsDeleted: c.outputsDeleted.Load(),
		Dropped: c.dropped.Load(), Orphans: c.orphans.Load(), Strays: c.strays.Load(),
		Errors: s.failures.errors.Load(), Failing: s.failures.failing(),
	}
	if t := s.term.Load(); t != nil && t.Valid() {
		out.Sweeping, out.Epoch, out.LastSweep = true, t.epoch.Load(), t.began
		out.Unserved, out.HasFlows = c.unserved.Load(), t.hasFlows.Load()
	}
	out.Schedules = scheduleStats(&c.schedules, c.scheduleProblems.Load(), out.Sweeping)
	if at := c.swept.Load(); at != nil && at.After(out.LastSweep) {
		out.LastSweep = *at
	}
	return out
}
