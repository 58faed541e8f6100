package jobrun

import (
	"cmp"
	"errors"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Claim is one attempt of a job, which a node has taken from a queue and now owns. The node ends the attempt by
// sending one Result to Redis. A handler needs only the embedded Info: the methods of Claim itself are for the node.
type Claim struct {
	Info
	store    *store.Store // from which a job of a flow reads its inputs
	token    string
	header   jobdata.Header
	tries    jobdata.AttemptHistory
	expired  bool          // at the time of the claim
	reported atomic.Bool   // see MarkReported
	broken   error         // the body cannot be read
	putOff   time.Duration // see PutOff
	runner   Runner
	output   atomic.Pointer[output]
	call     atomic.Pointer[string] // see SetCall
}

// ScheduleOf returns the schedule that has started the job of a claim, or "".
func ScheduleOf(c *Claim) string { return c.header.Schedule }

// IsAgain reports whether a person has asked for the job of a crontab's line: by a retry, or for a past tick.
func IsAgain(c *Claim) bool {
	isRetry := c.tries.Errors > 0 // a line has only one attempt
	isForPastTick := c.header.Postponed != 0 && !cronqueue.IsReport(c.ID)
	return (isRetry || isForPastTick) && cronqueue.Is(c.Queue)
}

// Stalls returns how many times a node or worker has crashed while it ran this job.
func (c *Claim) Stalls() int { return c.tries.Stalls }

// Broken returns the error from parsing the job as Redis stores it, or nil if the job could be parsed.
func (c *Claim) Broken() error { return c.broken }

// newClaim parses a job from a reply of the exchange script.
func newClaim(from *store.Store, queue, session, id string, fence int64, body []byte, record string) *Claim {
	c := &Claim{store: from, token: token(fence, session)}
	h, payload, err := jobdata.ParseBody(body)
	c.header, c.broken = h, err
	if record != "" {
		c.tries = jobdata.ParseHistory(record)
	}
	c.Info = Info{
		ID: id, Kind: h.Kind, Queue: queue, Fence: fence,
		Attempt: c.tries.Spent + 1, MaxAttempts: h.MaxAttempts, Priority: h.Priority,
		EnqueuedAt: time.UnixMilli(h.Enqueued).UTC(), DueAt: time.UnixMilli(h.DueAt()).UTC(),
		Timeout: h.Timeout, Payload: payload, Group: h.Group, Order: h.Order, Meta: h.Meta, backoff: h.Backoff, claim: c,
	}
	if h.Flow != nil {
		c.Flow, c.Step = h.Flow.Flow, h.Flow.Step
	}
	return c
}

// token returns the value that proves ownership of an active job.
func token(fence int64, session string) string {
	b := make([]byte, 0, 64) // on the stack
	return string(append(append(strconv.AppendInt(b, fence, 10), ' '), session...))
}

// Result is the outcome of an attempt. It can safely be sent more than once.
type Result struct {
	Verb  jobdata.Outcome
	Delay time.Duration // until the job runs again
	Err   error         // the cause of a failure

	claim *Claim
	tries string        // the new attempt history; "" keeps the old one
	again bool          // sent before, with an unknown result
	hold  time.Duration // of its group, as it was when the result was sent

	signal         string // that a snooze waits for
	isFailure      bool
	points         int8 // see MissOf
	unstarted      bool // it returns its tokens of the rates
	isDeferred     bool
	asksForExpired bool  // see Fetch.ClearsExpired
	noRoom         error // see NoRoom
}

// Claim returns the attempt that ends.
func (s *Result) Claim() *Claim { return s.claim }

// MayWait reports whether the result can be sent a moment later: it completes a job that
// leaves no record, and that would run again if its node died first.
func (s *Result) MayWait() bool {
	keep, _ := s.claim.header.KeepFor()
	return s.Verb == jobdata.OutcomeComplete && keep == 0 && s.claim.header.Unique == "" && s.claim.Attempt < s.claim.MaxAttempts && s.claim.Stalls() == 0
}

// TriesAfter returns the value that a result writes to the hash tries, or "". It is for tests.
func TriesAfter(s *Result) string { return s.tries }

// Again marks the result as one that may have been applied already, so that
// a refusal is not counted as a stale attempt.
func (s *Result) Again() { s.again = true }

// Released returns a result that puts the job back into its queue. The attempt does not count against
// MaxAttempts, but still counts for rate limits.
func (c *Claim) Released() *Result { return &Result{Verb: jobdata.OutcomeRelease, claim: c} }

// Unstarted is Released for a claim that has reached no handler and no pull worker. It does not
// count for rates. After PutOff, the result delays the job.
func Unstarted(c *Claim) *Result {
	if c.putOff > 0 {
		return c.deferred(c.tries, jobdata.DeferredForOutage, c.putOff)
	}
	return &Result{Verb: jobdata.OutcomeRelease, claim: c, unstarted: c.hasTokens()}
}

// deferred returns a result that delays a job whose handler has not run. It spends no attempt, and no token of a
// rate. The history t can be large, so the result contains it only if the reason is new.
func (c *Claim) deferred(t jobdata.AttemptHistory, why jobdata.Deferral, delay time.Duration) *Result {
	result := &Result{Verb: jobdata.OutcomeSnooze, Delay: delay, claim: c, unstarted: c.hasTokens(), isDeferred: true}
	if c.tries.Deferral != why {
		t = t.WithoutDelays()
		t.Deferral = why
		result.tries = t.String()
	}
	return result
}

// IsDeferred reports whether a node has put the job of a result off: see Deferral.
func IsDeferred(s *Result) bool { return s.isDeferred }

// hasTokens reports whether the claim may have spent tokens of rates. A claim that a test has made has no store.
func (c *Claim) hasTokens() bool {
	return !c.expired && c.store != nil && optionalKeys(c.store, c.Queue) > 0
}

// Interrupted returns the result of an attempt that has started, but that its node must abandon. cause is
// ErrShutdown or ErrSessionLost. The job goes back to its queue, unless its MaxAttempts is 1. Such a job must not
// start twice, so it becomes dead, as it would after a crash.
func (c *Claim) Interrupted(node string, cause error) *Result {
	switch {
	case c.MaxAttempts != 1 && errors.Is(cause, jobdata.ErrShutdown):
		return Stopped(c, node)
	case c.MaxAttempts != 1:
		return c.Released()
	case errors.Is(cause, jobdata.ErrShutdown):
		return c.Stalled(node, errors.New("may run only once, and the node was stopped"))
	}
	return c.Stalled(node, errors.New("may run only once, and the node was cut off"))
}

// Unserved returns a result that postpones a job for which this node has no handler. The delay doubles each time
// in a row that this happens: 1, 2, 4 and up to 60 s. The attempt counts neither against MaxAttempts nor for rate
// limits. Store.Expedite ends the delay early.
func (c *Claim) Unserved() *Result {
	d := min(time.Second<<min(c.tries.NoHandler, 6), store.MaxUnservedDelay)
	return &Result{Verb: jobdata.OutcomeNoHandler, Delay: d, claim: c, tries: c.tries.AfterNoHandler(), unstarted: c.hasTokens()}
}

// UnservedHere is Unserved for a job that this worker must not get, although it has a handler for the kind. Another
// worker of the queue may well be the right one, and which worker gets the job next is a matter of luck. So the delay
// doubles only at every fourth time.
func (c *Claim) UnservedHere() *Result {
	result := c.Unserved()
	result.Delay = min(time.Second<<min(c.tries.NoHandler/4, 6), store.MaxUnservedDelay)
	return result
}

var errExpired = errors.New("the job expired before this attempt could start")

// Expired returns a result that cancels the job, if the job had already expired when it was claimed. The handler
// must not start then. For any other job, Expired returns nil.
func (c *Claim) Expired(node string) *Result {
	if !c.expired {
		return nil
	}
	why := errExpired.Error()
	if c.header.Saved {
		why += "; it had saved values or waited, so a part of its work may be done"
	}
	return &Result{Verb: jobdata.OutcomeExpire, claim: c, tries: c.tries.WithError(node, jobdata.ReasonExpired, why).String()}
}

// Settle converts err, the return value of a handler, into the result of the attempt. It decides whether the job
// completes, runs again or is dead, and computes the delay before the next attempt. If the attempt has failed,
// the job's history records node as the name of the node that ran it.
func (c *Claim) Settle(node string, err error) *Result {
	if err == nil {
		return &Result{Verb: jobdata.OutcomeComplete, claim: c}
	}
	o, _ := errors.AsType[*handlerResult](err)
	tries := c.history()
	tries.Start = StartOf(c)
	reason := jobdata.ReasonFailed
	switch {
	case err == errExpired && c.expired:
		return c.Expired(node)
	case o != nil && o.signal != "":
		return c.waits(node, o)
	case o != nil && o.unreadable != "":
		return c.unreadable(node, o)
	case o != nil && o.noRoom:
		return &Result{Verb: jobdata.OutcomeRelease, claim: c, unstarted: c.hasTokens(), noRoom: o.err}
	case o != nil && o.stopped:
		return Stopped(c, node)
	case o != nil && o.verb == jobdata.OutcomeRelease:
		return c.Released()
	case o != nil && o.verb == jobdata.OutcomeSnooze:
		return &Result{Verb: jobdata.OutcomeSnooze, Delay: min(o.delay, jobdata.MaxDelay), claim: c, tries: tries.AfterSnooze(o.forTurn)}
	case o != nil && o.verb == jobdata.OutcomeDead:
		reason = jobdata.ReasonRefused
	case c.broken != nil || errors.Is(err, errUndecodable):
		reason = jobdata.ReasonUndecodable
	case (errors.Is(err, jobdata.ErrTimeout) || c.isInExtraTime()) && c.hasMissedMove():
		return c.Released()
	case errors.Is(err, jobdata.ErrTimeout):
		reason = jobdata.ReasonTimeout
	case errors.As(err, new(*PanicError)):
		reason = jobdata.ReasonPanic
	}
	message := text(err)
	s := &Result{Verb: jobdata.OutcomeRetry, Err: err, claim: c, tries: tries.AfterFailure(node, reason, message)}
	s.points = missPoints[reason]
	s.isFailure = s.points > 0
	switch {
	case !s.isFailure && c.broken == nil: // the job is dead at once, which may be the fault of its taker too
		s.points = blame.ErrorPoints
	case reason == jobdata.ReasonFailed && metFullQueue(err, message):
		s.points, o = 0, cmp.Or(o, &handlerResult{delay: c.fullQueueDelay()})
	}
	if !s.isFailure || c.Attempt >= c.MaxAttempts {
		s.Verb = jobdata.OutcomeDead
		return s
	}
	s.Delay = jobdata.JitteredDelay(c.backoff, c.Attempt)
	if o != nil && o.exact {
		s.Delay = min(o.delay, jobdata.MaxDelay)
	} else if o != nil {
		s.Delay = min(max(o.delay, s.Delay), jobdata.MaxDelay)
	}
	return s
}

// PanicError is the error with which an attempt fails if its handler panics or calls runtime.Goexit.
type PanicError struct {
	Value any    // the value that was passed to panic, or a message after runtime.Goexit
	Stack []byte // the stack trace of the panic; nil after runtime.Goexit
}

// Error returns the value of the panic, followed by the stack trace.
func (e *PanicError) Error() (s string) {
	defer func() {
		if recover() != nil { // the value's own String panicked
			s = fmt.Sprintf("panic: %T", e.Value)
		}
	}()
	return fmt.Sprintf("panic: %v\n%s", e.Value, e.Stack)
}

var errUndecodable = errors.New("payload cannot be decoded")

// Undecodable marks err as a payload that cannot be decoded. The job gets no retry, which would fail in the
// same way. It is dead, unless its node puts it off for another release: see unreadable.go.
func Undecodable(err error) error { return fmt.Errorf("%w: %w", errUndecodable, err) }

// text returns err.Error(), and survives a panic in that method.
func text(err error) (s string) {
	defer func() {
		if v := recover(); v != nil {
			s = fmt.Sprintf("%T, whose Error panicked", err)
		}
	}()
	return err.Error()
}

// Fit returns how many of these results fit in one request: at most MaxSettle and 1 MiB of
// attempt history and output, but at least one.
func Fit(all []*Result) int {
	n, bytes := 0, 0
	for _, s := range all {
		bytes += len(s.tries) + s.outputSize()
		if n == MaxSettle || n > 0 && bytes > store.MaxBatchBytes {
			break
		}
		n++
	}
	return n
}

// Stopped returns the Result for a started job whose node or worker stops or drains. The Result returns the
// job to its queue and adds an interruption to its history.
func Stopped(c *Claim, node string) *Result {
	return &Result{Verb: jobdata.OutcomeRelease, claim: c, tries: c.history().AfterInterruption(node, HasAdvanced(c))}
}
