package jobrun

import (
	"cmp"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// With tracing, each attempt has a span, which the standard W3C Trace Context identifies by a text called
// traceparent. The job's header stores the traceparent of the enqueue, and its history stores the traceparent of
// each failed attempt. The methods here give the node these values, so that it can connect the span of an attempt
// to the enqueue and to the attempt before it, which may have run on another node.

// SetSpan records the W3C traceparent of this attempt's tracing span. If the attempt fails, the job's history stores
// the traceparent with the failure.
func (c *Claim) SetSpan(traceparent string) { c.tries.Span = traceparent }

// Span returns the traceparent that SetSpan has recorded, or "".
func (c *Claim) Span() string { return c.tries.Span }

// Traceparent returns the traceparent of this attempt's span. If the attempt has no span, it returns the
// traceparent that the job was enqueued with, which may be "".
func (c *Claim) Traceparent() string { return cmp.Or(c.tries.Span, c.header.Traceparent) }

// PreviousSpan returns the traceparent of the latest failed attempt that recorded a span, or "".
func (c *Claim) PreviousSpan() string { return c.tries.PreviousSpan() }

// Failure returns the failure that this result adds to the job's history. Its time is not set, because Redis fills
// that in. failed is false if the attempt has not failed.
func (s *Result) Failure() (f jobdata.Failure, failed bool) {
	if s.Err == nil {
		return f, false
	}
	return jobdata.ParseHistory(s.tries).LastFailure()
}
