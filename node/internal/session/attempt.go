package session

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/node/internal/metrics"
	"github.com/kelpiehq/kelpie/queue"
)

// attempt is a claim whose handler runs, and the context of that handler. Its result is
// decided once: when the handler returns, or by the node if it does not return in time.
//
// The parent of the context never ends. A node that ends many jobs a second would otherwise spend
// much of its time on the list of the parent's children.
type attempt struct {
	context.Context // ends with a cause
	cancel          context.CancelCauseFunc
	claim           *queue.Claim
	session         *Session // nil for a leased job
	meters          *metrics.Meters
	span            trace.Span // nil if traces are off
	began           time.Time
	ends            time.Time    // the attempt's first timeout
	renewedBy       atomic.Int64 // how much later the timeout is now
	decided         atomic.Bool
	leased          bool         // a pull worker runs the job
	worker          string       // its name, if this node gave it the job
	shared          func() bool  // the end of pull.Board.Track
	settling        atomic.Int32 // calls that carry its worker's result to Redis now
	kinds           []string     // that it asked for
	claimHasTerms   bool         // its claim has stored the terms of its worker
	hasTerms        atomic.Bool  // Redis has its terms: the lease then outlives the session
	claimedAt       time.Time    // of a leased job, by Redis's clock
	endSeen         time.Time    // when the monitor first saw that the context had ended; only it uses this

	// nil unless the job is leased
	watch     *leaseWatch
	extraTime func(*stopwatch) time.Duration // see puller.extraTime

	// of attempts, under its lock
	timer      *time.Timer // of the timeout; nil while that is far
	prev, next *attempt
}

// timerAhead is how long before the timeout of an attempt its timer is set. Most attempts
// end long before, and never have one.
const timerAhead = 4 * monitorEvery

func newAttempt(values context.Context, c *queue.Claim, m *metrics.Meters, now time.Time) *attempt {
	a := &attempt{claim: c, meters: m, began: now, ends: now.Add(c.Timeout)}
	a.Context, a.cancel = context.WithCancelCause(values)
	return a
}

// Deadline implements context.Context.
func (a *attempt) Deadline() (time.Time, bool) { return a.deadline(), true }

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

// beganBefore reports whether one of the node's own handlers has run since before a time.
func (r *attempts) beganBefore(t time.Time) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for a := r.first; a != nil; a = a.next {
		if !a.leased && a.began.Before(t) {
			return true
		}
	}
	return false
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

// Timing implements jobrun.Runner.
func (a *attempt) Timing() jobrun.Timing {
	grace, left := a.session.grace()
	return jobrun.Timing{Age: time.Since(a.began), Left: time.Until(a.deadline()), IsLeaving: a.session.Draining(), Grace: grace, GraceLeft: left}
}

// Renew implements jobrun.Runner.
func (a *attempt) Renew() { a.renewedBy.Store(int64(time.Since(a.began))) }

func (a *attempt) deadline() time.Time { return a.ends.Add(time.Duration(a.renewedBy.Load())) }

// Warn implements jobrun.Runner.
func (a *attempt) Warn(text string) { a.session.warnOfHandler(a.claim, text) }
