package node

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"
	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// executor runs the jobs of one queue. It owns a job from its claim on, and hands back
// two things: one result, which the fetcher sends, and one slot, which the pool gives to
// the next job. The result comes first where a handler ignores the end of its context.
type executor struct {
	session  *session
	slots    *queueSlots
	attempts attempts
	starts   startBarrier
	meters   map[string]*meters // by kind, as metrics call it; only the fetcher's goroutine uses it
	foreign  foreignKinds
	log      zerolog.Logger

	changed chan struct{} // one slot: there is a result or a free slot, or the session has another phase
	mu      sync.Mutex
	results []*store.Result // to be sent
	urgent  atomic.Bool     // one of them must not wait for others; written under mu
}

// start runs the handler of a claim. Redis gave out the job at its own time at. It reports whether
// the caller must hand the job back, and free its slot.
func (x *executor) start(c *queue.Claim, now, at time.Time) (handBack bool) {
	node := x.session.node
	if !x.session.mayClaim() { // that has changed since the job was asked for
		return true
	}
	if result := c.Expired(node.cfg.Name); result != nil {
		x.add(result)
		x.releaseSlot(c)
		return false
	}
	h := node.handlers[c.Kind]
	if h == nil && c.Broken() == nil {
		kind := x.foreign.of(node.redis, c, now)
		if kind.isTaken {
			return true
		}
		node.metrics.unserved(c)
		node.limiter.Do("unserved in "+x.slots.queue, func() {
			x.log.Warn().Str("job", c.ID).Str("kind", c.Kind).Msg("no handler for this kind here, put aside")
		})
		if kind.stays {
			return true
		}
		x.add(c.Unserved())
		x.releaseSlot(c)
		return false
	}
	if !node.breakers.Admit(c) {
		return true
	}
	node.defined[c.Kind].apply(c, &x.log)
	a := newAttempt(node.values, c, x.metersOf(c), now)
	a.session = x.session
	store.SetMover(c, a)
	a.startSpan(node.cfg.Name)
	x.begin(a, at)
	x.log.Info().Str("job", c.ID).Str("kind", c.Kind).Int("attempt", c.Attempt).Msg("started")
	x.starts.expect()
	x.session.workers.run(task{x, a, h})
	return false
}

// begin adds an attempt to those that run.
func (x *executor) begin(a *attempt, at time.Time) {
	x.attempts.add(a, a.began)
	if x.session.leaseUncertain.Load() { // since a moment ago: this attempt was not yet in the list of those to cancel
		a.cancelIfRepeatable()
	}
	if x.session.handlersCtx.Err() != nil { // the same
		a.cancel(context.Cause(x.session.handlersCtx))
	}
	a.meters.started(a.claim, at)
}

// finish hands back the result and the slot of an attempt. It is called on the handler's
// goroutine. The methods of err may panic, block or end the goroutine: they are called
// only here, before the result is decided, so that the monitor can still decide.
func (x *executor) finish(a *attempt, w worker, err error) {
	var result *store.Result
	defer func() {
		if result == nil {
			result = x.judge(a, &queue.PanicError{Value: "a method of the error ended the goroutine (runtime.Goexit)"})
		}
		a.meters.ended(a)
		if a.decided.CompareAndSwap(false, true) {
			x.decide(a, result)
		}
		x.attempts.remove(a)
		x.session.workers.release(w)
		x.releaseSlot(a.claim)
		notify(x.changed)
	}()
	result = x.judge(a, err)
}

// decide queues the result of an attempt.
func (x *executor) decide(a *attempt, result *store.Result) {
	endSpan(a.span, result)
	if !a.leased {
		x.session.node.breakers.Count(result, a.began)
		x.session.node.breakers.End(a.claim)
	}
	x.add(result)
}

// judge turns the error of a handler into a result.
func (x *executor) judge(a *attempt, err error) *store.Result {
	result := a.claim.Judge(x.session.node.cfg.Name, a.cause(), err)
	if result.Err != nil {
		result.Err = &handlerError{errorLine(result.Err), result.Err}
	}
	return result
}

// finishWithoutHandler decides the result of an attempt whose handler still runs. The
// slot stays taken until the handler returns.
func (x *executor) finishWithoutHandler(a *attempt, result *store.Result) {
	x.attempts.mu.Lock() // the attempt stays in the list until its result is queued, or reconcile would release the job
	first := a.decided.CompareAndSwap(false, true)
	if first {
		x.decide(a, result)
	}
	x.attempts.mu.Unlock()
	if !first {
		return
	}
	x.session.node.metrics.overrun(a.claim)
	x.log.Warn().Str("job", a.claim.ID).Str("kind", a.claim.Kind).Msg("the handler ignores the end of its context; decided without it")
}

// checkOverruns decides for handlers that have not returned in time after their context
// had ended.
func (x *executor) checkOverruns(now time.Time) {
	for _, a := range x.attempts.all() {
		cause := a.cause()
		switch {
		case cause == nil || a.decided.Load():
			continue
		case a.endSeen.IsZero():
			a.endSeen = now
			continue
		case now.Sub(a.endSeen) < store.Overrun:
			continue
		}
		if result := a.claim.JudgeOverrun(x.session.node.cfg.Name, cause); result != nil {
			x.finishWithoutHandler(a, result)
		}
	}
}

// releaseAll gives up every job that still runs, but for durable leases.
func (x *executor) releaseAll() {
	for _, a := range x.attempts.all() {
		a.cancel(queue.ErrShutdown)
		if !a.isDurable() {
			x.finishWithoutHandler(a, a.givenUp(x.session.node.cfg.Name))
		}
	}
}

// releaseSlot frees the slot of a claim.
func (x *executor) releaseSlot(c *queue.Claim) {
	if c.Stalls() >= 2 {
		x.session.node.pool.releaseSuspect(c)
	}
	x.session.node.pool.release(x.slots, c.Kind)
}

// add queues a result to be sent.
func (x *executor) add(result *store.Result) {
	x.session.node.onError.report(result)
	x.mu.Lock()
	x.results = append(x.results, result)
	if !result.MayWait() {
		x.urgent.Store(true)
	}
	x.mu.Unlock()
	notify(x.changed)
}

// pending counts the results that wait to be sent.
func (x *executor) pending() int {
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.results)
}

// take returns results to be sent, at most so many.
func (x *executor) take(most int) []*store.Result {
	x.mu.Lock()
	defer x.mu.Unlock()
	n := min(store.Fit(x.results), most)
	batch := x.results[:n:n]
	if x.results = x.results[n:]; len(x.results) == 0 {
		x.results = nil
		x.urgent.Store(false)
	}
	return batch
}

// putBack puts results that could not be sent before the others.
func (x *executor) putBack(batch []*store.Result) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.results = append(batch, x.results...)
}

// coalesceTimeout bounds how long coalesce waits for handlers to start. It takes that
// long only where handlers compute and are more than the processors.
const coalesceTimeout = time.Millisecond

// coalesce waits a moment, so that results of short handlers travel in one request: until
// all handlers have started, and then as long as yielding the processor brings more results.
// Without it the first result would take a whole round trip for itself.
func (x *executor) coalesce() {
	x.starts.await(coalesceTimeout)
	for n := -1; x.pending() > n && x.attempts.len() > 0; {
		n = x.pending()
		runtime.Gosched()
	}
}

// attempt is a claim whose handler runs, and the context of that handler. Its result is
// decided once: when the handler returns, or by the node if it does not return in time.
//
// The parent of the context never ends. A node that ends many jobs a second would otherwise spend
// much of its time on the list of the parent's children.
type attempt struct {
	context.Context // ends with a cause
	cancel          context.CancelCauseFunc
	claim           *queue.Claim
	session         *session // nil for a leased job
	meters          *meters
	span            trace.Span // nil if traces are off
	began           time.Time
	ends            time.Time // the attempt's timeout
	decided         atomic.Bool
	leased          bool                         // a pull worker runs the job
	worker          string                       // its name, if this node gave it the job
	shared          func() bool                  // the end of pull.Board.Track
	extraTime       func() time.Duration         // see puller.extraTime; nil unless the job is leased
	settling        atomic.Int32                 // calls that carry its worker's result to Redis now
	kinds           []string                     // that it asked for
	terms           atomic.Pointer[store.Report] // nil unless Redis has them: the lease then outlives the session
	claimedAt       time.Time                    // of a leased job, by Redis's clock
	endSeen         time.Time                    // when the monitor first saw that the context had ended; only it uses this

	endLease atomic.Pointer[func(cause error)] // see watchLease

	// of attempts, under its lock
	timer      *time.Timer // of the timeout; nil while that is far
	prev, next *attempt
}

// timerAhead is how long before the timeout of an attempt its timer is set. Most attempts
// end long before, and never have one.
const timerAhead = 4 * monitorEvery

func newAttempt(values context.Context, c *queue.Claim, m *meters, now time.Time) *attempt {
	a := &attempt{claim: c, meters: m, began: now, ends: now.Add(c.Timeout)}
	a.Context, a.cancel = context.WithCancelCause(values)
	return a
}

// Deadline implements context.Context.
func (a *attempt) Deadline() (time.Time, bool) { return a.ends, true }

// Err implements context.Context: a timeout is a deadline that was exceeded.
func (a *attempt) Err() error {
	err := a.Context.Err()
	if err != nil && context.Cause(a.Context) == queue.ErrTimeout {
		return context.DeadlineExceeded
	}
	return err
}

// cause says why the attempt's context ended, or nil.
func (a *attempt) cause() error {
	if a.Context.Err() == nil {
		return nil
	}
	return context.Cause(a.Context)
}

// cancelIfRepeatable ends the context because another node may run the job now. No other node runs
// a job with one attempt. Its handler goes on, and its result counts if the session survives.
// A durable lease does not depend on the session.
func (a *attempt) cancelIfRepeatable() {
	if a.claim.MaxAttempts != 1 && !a.isDurable() {
		a.cancel(queue.ErrSessionLost)
	}
}

// attempts are those that run, as a list. Neither a job's ID nor its token could be the
// key of a map: a job may return while its old attempt still runs, and a Redis that lost
// its last writes may give out a token twice.
type attempts struct {
	mu    sync.Mutex
	first *attempt
	n     int
}

func (r *attempts) add(a *attempt, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.next = r.first; a.next != nil {
		a.next.prev = a
	}
	r.first = a
	r.n++
	a.setTimer(now)
}

// remove takes out an attempt whose handler has returned, and ends its context.
func (r *attempts) remove(a *attempt) {
	defer a.cancel(nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.prev != nil {
		a.prev.next = a.next
	} else {
		r.first = a.next
	}
	if a.next != nil {
		a.next.prev = a.prev
	}
	a.prev, a.next = nil, nil
	r.n--
	if a.timer != nil {
		a.timer.Stop()
	}
}

// setTimers sets the timers of attempts whose timeout is near.
func (r *attempts) setTimers(now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for a := r.first; a != nil; a = a.next {
		a.setTimer(now)
	}
}

func (a *attempt) setTimer(now time.Time) {
	if left := a.ends.Sub(now); a.timer == nil && left <= timerAhead {
		a.timer = time.AfterFunc(left, a.timeOut)
	}
}

func (r *attempts) len() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.n
}

func (r *attempts) all() []*attempt {
	r.mu.Lock()
	defer r.mu.Unlock()
	all := make([]*attempt, 0, r.n)
	for a := r.first; a != nil; a = a.next {
		all = append(all, a)
	}
	return all
}

// cancel ends the contexts of all attempts.
func (r *attempts) cancel(cause error) {
	for _, a := range r.all() {
		a.cancel(cause)
	}
}

// cancelJob ends the contexts of a job's attempts. It reports whether one of them had not
// ended yet.
func (r *attempts) cancelJob(id string, cause error) (running bool) {
	for _, a := range r.all() {
		if a.claim.ID == id && !a.leased { // a pull worker learns of it with its next heartbeat
			running = running || a.cause() == nil
			a.cancel(cause)
		}
	}
	return running
}
