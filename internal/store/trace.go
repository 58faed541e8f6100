package store

import "cmp"

// spanMark separates the node of a failure from the notes about its attempt. Older
// releases accept additional text only in this field.
const spanMark = ";"

// SetSpan records the W3C traceparent of this attempt's tracing span. If the attempt fails, the job's history stores
// the traceparent with the failure.
func (c *Claim) SetSpan(traceparent string) { c.tries.span = traceparent }

// Span returns the traceparent that SetSpan has recorded, or "".
func (c *Claim) Span() string { return c.tries.span }

// Traceparent returns the traceparent of this attempt's span. If the attempt has no span, it returns the
// traceparent that the job was enqueued with, which may be "".
func (c *Claim) Traceparent() string { return cmp.Or(c.tries.span, c.header.Traceparent) }

// PreviousSpan returns the traceparent of the latest failed attempt that recorded a span, or "".
func (c *Claim) PreviousSpan() string {
	for _, line := range c.tries.lines {
		if span := notesOf(line).span; span != "" {
			return span
		}
	}
	return ""
}

// Failure returns the failure that this result records, without its time.
func (s *Result) Failure() (f Failure, failed bool) {
	if s.Err == nil {
		return f, false
	}
	return parseFailure(ParseHistory(s.tries).lines[0]), true
}
