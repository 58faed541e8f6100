package jobrun

import (
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
)

// Suppose that a deploy changes the Go type of a job's input, and that an old worker claims a job which a new
// producer has written. The old worker cannot decode the payload, or would silently drop a renamed field. Such a
// job is called unreadable. A worker with another release may be able to read it, so the node can put the job off
// instead of making it dead.
//
// Package node/internal/releases makes that decision. The functions here recognize an unreadable job and build its
// result, and jobdata/unreadable.go limits how long it waits.

// TypeMarkOf returns the mark that describes the Go type from which the job's payload was encoded, or "" if the job
// has none. See package jsonshape.
func TypeMarkOf(c *Claim) jsonshape.Mark { return c.header.TypeMark }

// CheckFields returns an error if decoding the payload of a claim into an In would lose a renamed field.
func CheckFields[In any](c *Claim) error {
	if c.header.TypeMark == "" {
		return nil
	}
	return jsonshape.Of[In]().Check(c.header.TypeMark, c.Payload)
}

// IsUnreadable reports whether the error of a handler says that the payload cannot be decoded. It is false if the
// handler has chosen another outcome than a retry for that error, for example with Discard.
func IsUnreadable(err error) bool {
	o, isChosen := errors.AsType[*handlerResult](err)
	return errors.Is(err, errUndecodable) && (!isChosen || o.verb == jobdata.OutcomeRetry)
}

// UnreadableWaitOf returns how long a job may wait whose payload this attempt could not decode. If the job was
// already put off for that reason, the wait counts from the first time.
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

// unreadable returns the result for the error of PutOffUnreadable. Only the first time adds an error to the job's
// history, so that a long wait does not displace the other errors.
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
