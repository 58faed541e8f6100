package store

import "cmp"

// spanMark separates the node of a failure from the notes about its attempt. Older
// releases accept additional text only in this field.
const spanMark = ";"

// SetSpan notes the traceparent of this attempt's span. The record of a failure keeps it.
func (c *Claim) SetSpan(traceparent string) { c.tries.span = traceparent }

// Span returns what SetSpan has noted.
func (c *Claim) Span() string { return c.tries.span }

// Traceparent names the span of this attempt, or else that of the enqueue. It may be empty.
func (c *Claim) Traceparent() string { return cmp.Or(c.tries.span, c.header.Traceparent) }

// PreviousSpan returns the traceparent of the last failed attempt that has one, or "".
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
