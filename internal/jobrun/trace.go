package jobrun

import (
	"cmp"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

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

// Failure returns the failure that this result records, without its time.
func (s *Result) Failure() (f jobdata.Failure, failed bool) {
	if s.Err == nil {
		return f, false
	}
	return jobdata.ParseHistory(s.tries).LastFailure()
}
