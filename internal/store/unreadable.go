package store

import (
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
)

// A job is unreadable if a worker cannot decode its payload. During a deploy, another release may be able to. So a
// node can put such a job off instead of making it dead: see package node/internal/releases. This file has what
// the job itself stores and allows for that.

// TypeMarkOption begins the header option with the jsonshape.Mark of a payload.
const TypeMarkOption = " T"

// How long an unreadable job waits at most, from the first time that a worker could not read it.
const (
	UnreadableFor       = 24 * time.Hour   // on Go nodes; two programs may share a kind for good
	UnreadablePulledFor = 10 * time.Minute // on pull workers, which have no release

	// unreadableHoldsFor is for a job that keeps newer jobs from starting, although its user has said that these
	// matter more. It is long enough to reach each release that is running.
	unreadableHoldsFor = time.Minute
)

// TypeMarkOf returns the mark of the Go type that has written the payload of a claim.
func TypeMarkOf(c *Claim) jsonshape.Mark { return c.header.TypeMark }

// CheckFields returns an error if decoding the payload of a claim into an In would lose a renamed field.
func CheckFields[In any](c *Claim) error {
	if c.header.TypeMark == "" {
		return nil
	}
	return jsonshape.Of[In]().Check(c.header.TypeMark, c.Payload)
}

// IsUnreadable reports whether the error of a handler makes its job dead as undecodable.
func IsUnreadable(err error) bool {
	o, isChosen := errors.AsType[*handlerResult](err)
	return errors.Is(err, errUndecodable) && (!isChosen || o.verb == OutcomeRetry)
}

// UnreadableWait describes how an unreadable job may wait.
type UnreadableWait struct {
	Since, Until blame.Millis
	LongestDelay blame.Millis // the job's backoff_max
}

// UnreadableWaitOf returns the wait of a claim's job, which has just turned out to be unreadable.
func UnreadableWaitOf(c *Claim) UnreadableWait {
	since := StartOf(c)
	if c.tries.Deferral == DeferredUnreadable && len(c.tries.lines) > 0 {
		since = parseFailure(c.tries.lines[0]).At.UnixMilli()
	}
	return c.header.UnreadableWait(since, WorkerOf(c) != "")
}

// UnreadableWait returns the wait of a job that has been unreadable since a time. A job that expires keeps half of
// its time, so that it ends as a dead job with its error, and is not cancelled.
func (h *Header) UnreadableWait(since blame.Millis, isPulled bool) UnreadableWait {
	longest := UnreadableFor
	if h.holdsNewerJobs() {
		longest = unreadableHoldsFor
	} else if isPulled {
		longest = UnreadablePulledFor
	}
	w := UnreadableWait{Since: since, Until: since + longest.Milliseconds(), LongestDelay: h.Backoff.filled().Max.Milliseconds()}
	if h.Expires > 0 {
		w.Until = min(w.Until, (since+h.DueAt()+h.Expires.Milliseconds())/2)
	}
	return w
}

// PutOffUnreadable returns the error with which an unreadable job goes back to its queue, without spending an attempt.
func PutOffUnreadable(delay blame.Millis, cause error) error {
	return &handlerResult{verb: OutcomeSnooze, delay: time.Duration(delay) * time.Millisecond, unreadable: text(cause)}
}

// unreadable is the result for the error of PutOffUnreadable. The job's history gets one line for the whole wait.
func (c *Claim) unreadable(node string, o *handlerResult) *Result {
	t := c.tries
	if t.Deferral != DeferredUnreadable {
		t = t.with(node, ReasonUndecodable, o.unreadable)
	}
	return c.deferred(t, DeferredUnreadable, o.delay)
}

// StoredClaim returns a claim for a job that is not active, so that its payload can be decoded as in an attempt. The
// claim must not run.
func StoredClaim(queue, id string, body []byte) *Claim {
	return newClaim(nil, queue, "", id, 0, body, "")
}
