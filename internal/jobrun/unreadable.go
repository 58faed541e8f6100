package jobrun

import (
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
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
	return errors.Is(err, errUndecodable) && (!isChosen || o.verb == jobdata.OutcomeRetry)
}

// UnreadableWaitOf returns the wait of a claim's job, which has just turned out to be unreadable.
func UnreadableWaitOf(c *Claim) jobdata.UnreadableWait {
	since := StartOf(c)
	if last, ok := c.tries.LastFailure(); ok && c.tries.Deferral == jobdata.DeferredUnreadable {
		since = last.At.UnixMilli()
	}
	return c.header.UnreadableWait(since, WorkerOf(c) != "")
}

// PutOffUnreadable returns the error with which an unreadable job goes back to its queue, without spending an attempt.
func PutOffUnreadable(delay blame.Millis, cause error) error {
	return &handlerResult{verb: jobdata.OutcomeSnooze, delay: time.Duration(delay) * time.Millisecond, unreadable: text(cause)}
}

// unreadable is the result for the error of PutOffUnreadable. The job's history gets one line for the whole wait.
func (c *Claim) unreadable(node string, o *handlerResult) *Result {
	t := c.tries
	if t.Deferral != jobdata.DeferredUnreadable {
		t = t.WithError(node, jobdata.ReasonUndecodable, o.unreadable)
	}
	return c.deferred(t, jobdata.DeferredUnreadable, o.delay)
}

// StoredClaim returns a claim for a job that is not active, so that its payload can be decoded as in an attempt. The
// claim must not run.
func StoredClaim(queue, id string, body []byte) *Claim {
	return newClaim(nil, queue, "", id, 0, body, "")
}
