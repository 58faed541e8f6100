package lock

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/bsm/redislock"
)

// A leader must stop working before its key expires and another process takes over. It cannot ask Redis for that,
// because Redis may be unreachable. So a Tenure keeps its own deadline by the local clock: two thirds of the TTL
// after the last successful refresh was sent. Each refresh moves the deadline. When the deadline passes, a timer
// ends the term, and cancels the context of the leader's work.

// Causes for the end of a term, for errors.Is with context.Cause. If the context of
// Run ended the term, its cause is passed on instead.
var (
	// ErrLost means that another process may hold the lock now: Redis reported it,
	// no refresh succeeded in time, or the work was stalled.
	ErrLost = errors.New("lock lost")
	// ErrResigned means that the holder itself gave up the lock.
	ErrResigned = errors.New("lock resigned")
)

// errNoReturn is the cause after a panic.
var errNoReturn = errors.New("the work of the leader panicked")

// Reason says why a term ended. It is a label in metrics and logs.
type Reason string

const (
	Stopped  Reason = "stopped"  // the context of Run ended
	Resigned Reason = "resigned" // Resign was called, or the duty returned without error
	Fault    Reason = "fault"    // the duty returned an error, or panicked
	Lost     Reason = "lost"     // Redis has another value, or none
	Expired  Reason = "expired"  // no refresh succeeded in time
	Hung     Reason = "hung"     // Options.Alive reported that the work was stalled
)

// Reasons lists all reasons, so that metrics can show those with a count of 0
// too.
var Reasons = []Reason{Stopped, Resigned, Fault, Lost, Expired, Hung}

// Tenure is one term as the holder of the lock. All methods are safe for
// concurrent use, also after its end.
type Tenure struct {
	redisLock *redislock.Lock
	trust     time.Duration
	began     time.Time
	epoch     atomic.Int64
	done      chan struct{} // closed when the term has ended
	onEnd     func()        // called once at the end, without mu; set by begin

	mu          sync.Mutex // guards all below
	cancel      context.CancelCauseFunc
	timer       *time.Timer // fires expire; set by begin
	lastRefresh time.Time   // start of the last successful refresh
	stalled     bool        // the last refresh was skipped because Alive returned false
	reason      Reason      // "" during the term
	cause       error
	ended       time.Time
}

// newTenure returns a term that begins when the successful call for the lock was sent. "trust" is how long the term
// stays valid after that call, or after a refresh.
func newTenure(held *redislock.Lock, sent time.Time, trust time.Duration) *Tenure {
	return &Tenure{redisLock: held, trust: trust, began: sent, lastRefresh: sent, done: make(chan struct{})}
}

// Value is the value of the key in Redis: token and session. It is unique for
// each term, so a script can compare it with the key to check who holds the
// lock.
func (t *Tenure) Value() string { return t.redisLock.Token() + t.redisLock.Metadata() }

// SetEpoch keeps the epoch that the store made for this term.
func (t *Tenure) SetEpoch(epoch int64) { t.epoch.Store(epoch) }

// Epoch returns the epoch kept by SetEpoch, or 0.
func (t *Tenure) Epoch() int64 { return t.epoch.Load() }

// Valid reports whether this process may still act as the leader. It compares
// the time of the last refresh with the clock, so it is right at once when a
// paused process continues. It makes no calls.
func (t *Tenure) Valid() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reason == "" && time.Now().Before(t.lastRefresh.Add(t.trust))
}

// Resign ends the term. The context is cancelled with cause (nil means
// ErrResigned), and the lock is released when duty has returned. Resign does
// not wait for that. It does nothing if the term has ended.
func (t *Tenure) Resign(cause error) {
	t.end(Resigned, cmp.Or(cause, ErrResigned))
}

// Ended returns why the term ended, and the cause that its context got; "" and
// nil during the term.
func (t *Tenure) Ended() (Reason, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.reason, t.cause
}

// SessionOf returns the session that is part of the value of a lock's key. ok
// is false if the value is too short.
func SessionOf(value string) (session string, ok bool) {
	if len(value) <= tokenLen {
		return "", false
	}
	return value[tokenLen:], true
}

const tokenLen = 22 // length of redislock's tokens: 16 random bytes in base64

// begin starts the timer that ends the term. At the end, cancel is called with
// the cause, then onEnd.
func (t *Tenure) begin(cancel context.CancelCauseFunc, onEnd func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel, t.onEnd = cancel, onEnd
	t.timer = time.AfterFunc(time.Until(t.lastRefresh.Add(t.trust)), t.expire)
}

// extend records a successful refresh that was sent at that time. It cannot
// revive a term that has ended or expired.
func (t *Tenure) extend(sent time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reason != "" || !time.Now().Before(t.lastRefresh.Add(t.trust)) {
		return
	}
	t.lastRefresh, t.stalled = sent, false
	t.timer.Reset(time.Until(sent.Add(t.trust)))
}

// markStalled records a skipped refresh, so that expire gives the right reason.
func (t *Tenure) markStalled() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.stalled = true
}

// expire is called by the timer. If a refresh has just extended the term, the
// timer is already set again, and expire does nothing.
func (t *Tenure) expire() {
	t.mu.Lock()
	extended, hung := time.Now().Before(t.lastRefresh.Add(t.trust)), t.stalled
	t.mu.Unlock()
	switch {
	case extended:
	case hung:
		t.end(Hung, fmt.Errorf("%w: the work was stalled", ErrLost))
	default:
		t.end(Expired, fmt.Errorf("%w: not refreshed for %v", ErrLost, t.trust))
	}
}

// end ends the term, if it has not ended yet. The first reason is kept.
func (t *Tenure) end(reason Reason, cause error) {
	if t.finish(reason, cause) {
		t.onEnd()
		close(t.done) // last, so that a reader of done finds everything recorded
	}
}

func (t *Tenure) finish(reason Reason, cause error) (first bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.reason != "" {
		return false
	}
	t.reason, t.cause, t.ended = reason, cause, time.Now()
	t.timer.Stop()
	t.cancel(cause)
	return true
}

func (t *Tenure) sinceEnd() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(t.ended)
}

func (t *Tenure) sinceRefresh() time.Duration {
	t.mu.Lock()
	defer t.mu.Unlock()
	return time.Since(t.lastRefresh)
}
