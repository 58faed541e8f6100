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

// Each attempt begins with a Claim, which a node gets from Redis, and ends with a Result, which the node sends
// back. The Result says what becomes of the job: it completes, runs again after a delay, returns to its queue, or
// is dead. This file makes that decision. Claim.Settle makes it from the error that a handler has returned. Other
// functions cover the attempts that do not get that far, because the job has expired, has no handler on this node,
// or is interrupted by a shutdown. None of them calls Redis: Session.Fetch sends the results.

// Claim is one attempt of a job, which a node has taken from a queue and now owns. The node ends the attempt by
// sending one Result to Redis. A handler needs only the embedded Info: the methods of Claim itself are for the node.
type Claim struct {
	Info
	store    *store.Store // the store from which the job was claimed
	token    string       // see Token
	header   jobdata.Header
	tries    jobdata.AttemptHistory // the job's earlier attempts
	expired  bool                   // the job had already expired when it was claimed
	reported atomic.Bool            // Redis may have stored progress for this attempt: see MarkReported
	broken   error                  // why the job's body cannot be parsed, or nil
	putOff   time.Duration          // how long the job's retry waits for the end of an outage: see PutOff
	runner   Runner                 // the node or the test that runs the attempt
	output   atomic.Pointer[output] // nil until the attempt produces output
	call     atomic.Pointer[string] // the id of the call, if the handler takes many jobs at once
}

// newClaim builds a claim from a job as Redis stores it. record is the job's entry in the hash "tries", or "". If
// the body cannot be parsed, the claim is still returned, so that the node can end the attempt: see Broken.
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

// ScheduleOf returns the name of the schedule that has started the job of a claim, or "".
func ScheduleOf(c *Claim) string { return c.header.Schedule }

// IsAgain reports whether the job belongs to a crontab entry, and runs because a person has asked for it: by
// retrying the job, or by starting the run of a past tick.
func IsAgain(c *Claim) bool {
	isRetry := c.tries.Errors > 0 // the job of a crontab entry has only one attempt
	isForPastTick := c.header.Postponed != 0 && !cronqueue.IsReport(c.ID)
	return (isRetry || isForPastTick) && cronqueue.Is(c.Queue)
}

// Stalls returns how many times a node or worker has crashed while it ran this job.
func (c *Claim) Stalls() int { return c.tries.Stalls }

// Broken returns the error from parsing the job as Redis stores it, or nil if the job could be parsed.
func (c *Claim) Broken() error { return c.broken }

// Result says how an attempt has ended, and what Redis must do with the job. It can safely be sent more than once,
// because Redis accepts only the first result with the attempt's token.
type Result struct {
	Verb  jobdata.Outcome // what happens to the job
	Delay time.Duration   // until the job runs again
	Err   error           // the cause of a failure

	claim *Claim
	tries string        // the new attempt history; "" keeps the old one
	again bool          // the result may have been sent before: see Again
	hold  time.Duration // the job's HoldOf at the time when the result was sent

	signal         string // the name of the signal for which a snooze waits
	isFailure      bool   // the attempt ended with an error, a panic or a timeout
	points         int8   // what the result weighs for circuit breakers: see MissOf
	unstarted      bool   // no handler has started, so rate limits get their tokens back
	isDeferred     bool   // the job is put off without an attempt
	asksForExpired bool   // Redis may claim further expired jobs: see Fetch.ClearsExpired
	noRoom         error  // the resource that the node lacked to start the handler: see NoRoom
}

// Claim returns the attempt that this result ends.
func (s *Result) Claim() *Claim { return s.claim }

// MayWait reports whether the node may hold the result back for a moment, instead of sending it at once. That is
// true for the completion of a job that Redis then deletes, that has no unique key, and that would simply run again
// if its node died first.
func (s *Result) MayWait() bool {
	keep, _ := s.claim.header.KeepFor()
	return s.Verb == jobdata.OutcomeComplete && keep == 0 && s.claim.header.Unique == "" && s.claim.Attempt < s.claim.MaxAttempts && s.claim.Stalls() == 0
}

// TriesAfter returns the history that a result writes to the hash "tries", or "" if it keeps the old one. It is for
// tests.
func TriesAfter(s *Result) string { return s.tries }

// Again marks a result that is sent again because the outcome of the first request is unknown. Redis may have
// applied the result already, so it does not count a refusal as a stale attempt.
func (s *Result) Again() { s.again = true }

// Fit returns how many of these results, counted from the first, fit into one Fetch. A Fetch carries at most
// MaxSettle results, and 1 MiB of attempt history and output. The first result always fits.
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

// Released returns a result that puts the job back into its queue. The attempt does not count against
// MaxAttempts, but still counts for rate limits.
func (c *Claim) Released() *Result { return &Result{Verb: jobdata.OutcomeRelease, claim: c} }

// Unstarted is like Claim.Released, for a claim that has reached neither a handler nor a pull worker. Such an
// attempt does not count for rate limits. If PutOff was called for the claim, the result delays the job.
func Unstarted(c *Claim) *Result {
	if c.putOff > 0 {
		return c.deferred(c.tries, jobdata.DeferredForOutage, c.putOff)
	}
	return &Result{Verb: jobdata.OutcomeRelease, claim: c, unstarted: c.hasTokens()}
}

// deferred returns a result that delays a job whose handler has not run. It counts neither against MaxAttempts nor
// for rate limits. The history t can be large, so the result contains it only if the reason differs from the stored
// Deferral.
func (c *Claim) deferred(t jobdata.AttemptHistory, why jobdata.Deferral, delay time.Duration) *Result {
	result := &Result{Verb: jobdata.OutcomeSnooze, Delay: delay, claim: c, unstarted: c.hasTokens(), isDeferred: true}
	if c.tries.Deferral != why {
		t = t.WithoutDelays()
		t.Deferral = why
		result.tries = t.String()
	}
	return result
}

// IsDeferred reports whether a result puts its job off without an attempt: see jobdata.Deferral.
func IsDeferred(s *Result) bool { return s.isDeferred }

// hasTokens reports whether the claim may have taken a token from the bucket of a rate limit. That can happen only
// in a queue that the scripts treat as grouped. A claim that a test has made has no store.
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

// Stopped returns the Result for a started job whose node or worker stops or drains. The Result returns the
// job to its queue and adds an interruption to its history.
func Stopped(c *Claim, node string) *Result {
	return &Result{Verb: jobdata.OutcomeRelease, claim: c, tries: c.history().AfterInterruption(node, HasAdvanced(c))}
}

// Unserved returns a result that postpones a job for which this node has no handler. The delay doubles each time in
// a row that this happens: 1, 2, 4 and up to 60 s. The attempt counts neither against MaxAttempts nor for rate
// limits. store.Store.Expedite ends the delay early.
func (c *Claim) Unserved() *Result {
	d := min(time.Second<<min(c.tries.NoHandler, 6), store.MaxUnservedDelay)
	return &Result{Verb: jobdata.OutcomeNoHandler, Delay: d, claim: c, tries: c.tries.AfterNoHandler(), unstarted: c.hasTokens()}
}

// UnservedHere is like Unserved, for a job that one pull worker must not get although it has asked for the kind.
// Another worker of the queue may be able to run the job, and chance decides which worker claims it next. So the
// delay doubles only every fourth time.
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
	// a discard or an undecodable payload may be the fault of the node or worker too
	case !s.isFailure && c.broken == nil:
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

// Undecodable wraps err to say that the job's payload cannot be decoded. The job is not retried, because a retry
// would fail in the same way. It is dead, unless its node puts it off for another release: see unreadable.go.
func Undecodable(err error) error { return fmt.Errorf("%w: %w", errUndecodable, err) }

// text returns err.Error(). The error comes from a user's code, so text recovers from a panic in that method.
func text(err error) (s string) {
	defer func() {
		if v := recover(); v != nil {
			s = fmt.Sprintf("%T, whose Error panicked", err)
		}
	}()
	return err.Error()
}
