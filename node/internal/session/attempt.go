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

// While a job runs, several parts of the node must be able to find it and end it: at its timeout, when a user
// cancels it, at a shutdown, or when the session is lost. An attempt is the node's record of one running job, and
// also the context.Context that its handler gets. The type attempts lists the running attempts of a queue.

// attempt is a claimed job that runs in a handler of this node, or is leased to a pull worker. Its result is
// decided exactly once: when the handler returns, or by the node if the handler does not return in time.
//
// The parent of its context can never be cancelled. A cancellable parent keeps a list of its children, and a node
// that runs many jobs a second would spend much of its time on that list.
type attempt struct {
	context.Context // ends with a cause
	cancel          context.CancelCauseFunc
	claim           *jobrun.Claim
	session         *Session // nil for a leased job
	meters          *metrics.Meters
	span            trace.Span // nil if traces are off
	began           time.Time
	ends            time.Time    // when the attempt times out, unless it is renewed
	renewedBy       atomic.Int64 // how far renewals have moved the timeout
	decided         atomic.Bool
	leased          bool         // a pull worker runs the job
	worker          string       // the name of that worker
	shared          func() bool  // ends pull.Board.Track; true if the worker also held other jobs
	settling        atomic.Int32 // calls that are sending the worker's result to Redis
	kinds           []string     // the kinds that the worker asked for
	claimHasTerms   bool         // the claim itself has stored the terms of a durable lease
	hasTerms        atomic.Bool  // Redis has those terms, so the lease outlives the session
	claimedAt       time.Time    // when a leased job was claimed, by Redis's clock
	endSeen         time.Time    // when the monitor first saw the context ended; only the monitor uses it

	// These fields are nil unless the job is leased.
	watch     *leaseWatch
	extraTime func(*stopwatch) time.Duration // see puller.extraTime

	// These fields belong to the list attempts, and its lock guards them.
	timer      *time.Timer // fires at the timeout; nil while the timeout is far away
	prev, next *attempt
}

// timerAhead is how long before the timeout of an attempt its timer is created. Most attempts end much earlier, and
// so never need a timer.
const timerAhead = 4 * monitorEvery

func newAttempt(values context.Context, c *jobrun.Claim, m *metrics.Meters, now time.Time) *attempt {
	a := &attempt{claim: c, meters: m, began: now, ends: now.Add(c.Timeout)}
	a.Context, a.cancel = context.WithCancelCause(values)
	return a
}

// Deadline implements context.Context.
func (a *attempt) Deadline() (time.Time, bool) { return a.deadline(), true }

// Err implements context.Context. After a timeout it returns context.DeadlineExceeded, although the context was
// ended by a cancel.
func (a *attempt) Err() error {
	err := a.Context.Err()
	if err != nil && context.Cause(a.Context) == queue.ErrTimeout {
		return context.DeadlineExceeded
	}
	return err
}

// cause returns why the attempt's context has ended, or nil if it has not.
func (a *attempt) cause() error {
	if a.Context.Err() == nil {
		return nil
	}
	return context.Cause(a.Context)
}

// cancelIfRepeatable cancels the attempt because the session may have been declared dead, so that another node may
// be running the job. There are two exceptions. No other node runs a job that has only one attempt, so its handler
// continues, and its result counts if the session survives. And a durable lease does not depend on the session.
func (a *attempt) cancelIfRepeatable() {
	if a.claim.MaxAttempts != 1 && !a.isDurable() {
		a.cancel(queue.ErrSessionLost)
	}
}

// attempts is a linked list of the running attempts of a queue. It is not a map, because neither a job's ID nor its
// token is unique: a job may be claimed again while its old attempt still runs, and a Redis that has lost its last
// writes may give out a token twice.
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

// beganBefore reports whether one of the node's own running handlers started before t.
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

// cancelJob cancels the handlers that run the job with this id. It reports whether any of them had not been
// cancelled before.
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
