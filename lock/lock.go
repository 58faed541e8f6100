package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bsm/redislock"
	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
)

// A caller starts here: it creates a Lock with New, and passes the leader's work to Run. Run alternates between
// competing for the lock and running one term. It makes sure that the key is refreshed while the work runs, and
// that the key is released only after the work has returned, even after a panic. doc.go explains the rules of the
// election.

const (
	minTTL         = 50 * time.Millisecond // with a shorter TTL, delays of timers would matter
	releaseTimeout = 2 * time.Second       // the limit for the call that deletes the key
)

// Options configure a Lock. Key and Session are required. The other durations
// follow from TTL by default.
type Options struct {
	Key     string // the key in Redis
	Session string // identifies this process, new at each start; stored in the key

	TTL     time.Duration // life of the key without a refresh; whole ms, at least 50 ms; default 3 s
	Refresh time.Duration // time between the starts of two refreshes; default TTL/3
	Attempt time.Duration // timeout of one call to obtain or refresh the lock; default TTL/6
	Retry   time.Duration // time between two attempts of a candidate, plus up to a quarter; default TTL/3

	// Alive reports whether the work of the term makes progress. It is called
	// before each refresh, from another goroutine. It must not block, and must
	// return true for a term that has just begun. Default: always true.
	Alive func() bool

	// Held reports whether somebody holds the lock, as far as the caller knows
	// without a call to Redis; false if unknown. While it returns true, a
	// candidate makes (almost) no calls. It is called from the goroutine of Run
	// and must not block. Default: always false.
	Held func() bool

	Log zerolog.Logger // only changes of state are logged; the zero value logs nothing
}

func (o Options) withDefaults() Options {
	o.TTL = cmp.Or(o.TTL, 3*time.Second)
	o.Refresh = cmp.Or(o.Refresh, o.TTL/3)
	o.Attempt = cmp.Or(o.Attempt, o.TTL/6)
	o.Retry = cmp.Or(o.Retry, o.TTL/3)
	if o.Alive == nil {
		o.Alive = func() bool { return true }
	}
	if o.Held == nil {
		o.Held = func() bool { return false }
	}
	return o
}

// check returns all faults in the options at once, each with its field, value and rule.
func (o Options) check() error {
	var faults []error
	rule := func(holds bool, format string, args ...any) {
		if !holds {
			faults = append(faults, fmt.Errorf("lock: "+format, args...))
		}
	}
	rule(o.Key != "", "key %q: must not be empty", o.Key)
	rule(o.Session != "", "session %q: must not be empty", o.Session)
	rule(o.TTL >= minTTL, "ttl %v: must be at least %v", o.TTL, minTTL)
	rule(o.TTL%time.Millisecond == 0, "ttl %v: must be whole milliseconds", o.TTL)
	rule(o.Refresh > 0, "refresh %v: must be above 0", o.Refresh)
	rule(o.Attempt > 0, "attempt %v: must be above 0", o.Attempt)
	rule(o.Retry > 0, "retry %v: must be above 0", o.Retry)
	rule(o.Refresh+o.Attempt < o.trust(), "refresh %v and attempt %v: must together be below %v, two thirds of the ttl %v",
		o.Refresh, o.Attempt, o.trust(), o.TTL)
	return errors.Join(faults...)
}

// trust is how long a term is valid after the start of a successful refresh.
func (o Options) trust() time.Duration { return o.TTL * 2 / 3 }

// refreshRetry is the wait after a failed refresh. It allows several retries
// before the term expires.
func (o Options) refreshRetry() time.Duration { return o.Refresh / 4 }

// inspectEvery is how often a candidate ignores Held, and checks that the key can expire. Together with the jitter
// of up to a quarter, that is at least once in two TTLs.
func (o Options) inspectEvery() time.Duration { return o.TTL * 8 / 5 }

// minTryGap is the shortest time between two attempts, however often Nudge is
// called.
func (o Options) minTryGap() time.Duration { return o.Retry / 20 }

// Duty is the function that the leader runs. Its context ends, with a cause,
// when the term ends or when the context of Run does; it must return soon after
// that. It should check t.Valid before each piece of work. If it returns an
// error, the error is logged and the term ends with reason Fault; without an
// error it ends with reason Resigned.
type Duty func(ctx context.Context, t *Tenure) error

// Lock competes for one key in Redis. All methods are safe for concurrent use.
type Lock struct {
	rdb     redis.Scripter
	locks   *redislock.Client
	pinner  *pinner
	opts    Options
	tryNow  chan struct{} // one slot: calls of Nudge during an attempt are not lost
	running sync.Mutex    // held by Run
	count   counters
}

// New returns a Lock on o.Key. It makes no calls and starts no goroutine. The
// caller closes rdb. Set ContextTimeoutEnabled on rdb, since Options.Attempt
// has no effect otherwise, and MaxRetries to -1. Its pool should not be shared
// with blocking or large calls. The error names all faults in o at once.
func New(rdb redis.Scripter, o Options) (*Lock, error) {
	o = o.withDefaults()
	if err := o.check(); err != nil {
		return nil, err
	}
	o.Log = o.Log.With().Str("lock", o.Key).Logger()
	ended := map[Reason]int64{}
	for _, r := range Reasons {
		ended[r] = 0
	}
	p := &pinner{Scripter: fullRedis{rdb}}
	return &Lock{rdb: rdb, locks: redislock.New(p), pinner: p, opts: o, tryNow: make(chan struct{}, 1), count: counters{ended: ended}}, nil
}

// Run competes for the lock and calls duty for each term, on the goroutine of
// the caller. When ctx ends, it waits for duty, releases the lock (for at most
// 2 s), and returns nil. It returns an error only if Run is already running. If
// duty panics, the lock is released before the panic continues.
func (l *Lock) Run(ctx context.Context, duty Duty) error {
	if !l.running.TryLock() {
		return errors.New("lock: Run is already running")
	}
	defer l.running.Unlock()
	c := &elector{Lock: l, nextInspect: time.Now().Add(l.opts.TTL)}
	for t := c.acquire(ctx); t != nil; t = c.acquire(ctx) {
		l.runTerm(ctx, t, duty)
		c.cooldown(ctx, t)
	}
	return nil
}

// Nudge makes a candidate try at once, even if Options.Held returns true. Call it when the lock is known to be
// free. It never blocks. A call during a term takes effect only after that term.
func (l *Lock) Nudge() {
	select {
	case l.tryNow <- struct{}{}:
	default:
	}
}

// runTerm runs duty for one term, keeps the lock refreshed meanwhile, and
// releases it at the end.
func (l *Lock) runTerm(ctx context.Context, t *Tenure, duty Duty) {
	own, cancel := context.WithCancelCause(ctx)
	l.recordStart(t)
	t.begin(cancel, func() { l.recordEnd(t) })
	var renewal sync.WaitGroup
	renewal.Go(func() { l.renew(context.WithoutCancel(ctx), t) })
	defer func() { // also after a panic of duty
		t.end(Fault, errNoReturn)
		renewal.Wait()
		l.warnIfLate(t)
		l.release(ctx, t)
	}()
	var err error
	if ctx.Err() == nil { // it may have ended while the lock was being obtained
		err = duty(own, t)
	}
	switch { // no effect if the term has ended already
	case ctx.Err() != nil:
		t.end(Stopped, context.Cause(ctx))
	case err != nil:
		t.end(Fault, err)
	default:
		t.end(Resigned, fmt.Errorf("%w: its work is done", ErrResigned))
	}
}

// release deletes the key, unless Redis has said that the key is gone or belongs to another process. In that case
// it checks whether Redis has evicted the key. It needs its own context, because the term's context has ended.
func (l *Lock) release(ctx context.Context, t *Tenure) {
	ctx, cancel := callContext(context.WithoutCancel(ctx), releaseTimeout)
	defer cancel()
	reason, _ := t.Ended()
	if reason == Lost {
		l.pinIfEvicted(ctx)
		return
	}
	err := t.redisLock.Release(ctx)
	// the duty has noticed the loss first, and has resigned
	if reason == Resigned && errors.Is(err, redislock.ErrLockNotHeld) {
		l.pinIfEvicted(ctx)
	}
	if err != nil && !errors.Is(err, redislock.ErrLockNotHeld) {
		l.opts.Log.Warn().Err(err).Msg("lock not released; others can obtain it when it expires")
	}
}

// obtain makes one attempt. It ignores the end of ctx: if a successful call
// were abandoned, its key would keep everybody out for a whole TTL.
func (l *Lock) obtain(ctx context.Context) (*Tenure, error) {
	ctx, cancel := callContext(context.WithoutCancel(ctx), l.opts.Attempt)
	defer cancel()
	sent := time.Now() // before the call, so that a slow reply does not extend the term
	held, err := l.locks.Obtain(ctx, l.opts.Key, l.opts.TTL, &redislock.Options{Metadata: l.opts.Session})
	if err != nil {
		return nil, err
	}
	return newTenure(held, sent, l.opts.trust()), nil
}

// callContext returns the context for one call to Redis. The call does not wait until replicas have confirmed it.
// Its timeout is too short for that, and the lock need not survive a failover, because it only saves duplicate
// work.
func callContext(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeout(sentinel.Unconfirmed(ctx), timeout)
}

// Stats is a snapshot for metrics. Counters start at New and never decrease.
type Stats struct {
	Holding bool          // this process is the leader
	Epoch   int64         // the epoch of the present term; 0 without a term
	Age     time.Duration // the time since the last successful refresh was sent; 0 without a term

	Obtained      int64            // terms begun
	Ended         map[Reason]int64 // terms ended, by reason; has an entry for each of Reasons
	RefreshFailed int64            // refreshes that failed or timed out

	// Blocked says why nobody can obtain the lock, as far as this candidate has
	// seen; "" if nothing is wrong.
	Blocked string
}

type counters struct {
	refreshFailed atomic.Int64
	blocked       atomic.Pointer[string] // why nobody can obtain the lock; nil if nothing is wrong

	mu       sync.Mutex // guards all below
	tenure   *Tenure    // the present term, or nil
	obtained int64
	ended    map[Reason]int64
}

// Stats returns the present numbers. It makes no calls.
func (l *Lock) Stats() Stats {
	l.count.mu.Lock()
	defer l.count.mu.Unlock()
	s := Stats{
		Obtained:      l.count.obtained,
		Ended:         maps.Clone(l.count.ended),
		RefreshFailed: l.count.refreshFailed.Load(),
	}
	if t := l.count.tenure; t != nil && t.Valid() {
		s.Holding, s.Epoch, s.Age = true, t.Epoch(), t.sinceRefresh()
	}
	if why := l.count.blocked.Load(); why != nil {
		s.Blocked = *why
	}
	return s
}

// recordStart counts and logs the start of a term. It also discards a pending call of Nudge, which this term has
// answered.
func (l *Lock) recordStart(t *Tenure) {
	select {
	case <-l.tryNow:
	default:
	}
	l.count.mu.Lock()
	defer l.count.mu.Unlock()
	l.count.tenure = t
	l.count.obtained++
	l.opts.Log.Info().Msg("lock obtained")
}

// recordEnd is called when a term ends. Its duty may still be running.
func (l *Lock) recordEnd(t *Tenure) {
	reason, cause := t.Ended()
	l.count.mu.Lock()
	defer l.count.mu.Unlock()
	l.count.tenure = nil
	l.count.ended[reason]++
	l.opts.Log.WithLevel(reason.level()).Str("reason", string(reason)).AnErr("cause", cause).
		Int64("epoch", t.Epoch()).Dur("held_ms", time.Since(t.began)).Msg("lock given up")
}

// warnIfLate logs a duty that returned only after the key had expired.
func (l *Lock) warnIfLate(t *Tenure) {
	if late := t.sinceEnd(); late > l.opts.TTL {
		l.opts.Log.Warn().Dur("late_ms", late).Msg("the work went on after its lock had expired; it has returned now")
	}
}

func (r Reason) level() zerolog.Level {
	switch r {
	case Stopped, Resigned:
		return zerolog.InfoLevel
	case Fault:
		return zerolog.ErrorLevel
	}
	return zerolog.WarnLevel
}
