package session

import (
	"context"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// If the application uses OpenTelemetry, each attempt of a job appears as a span in the trace of the code that
// enqueued the job. A retry also links to the span of the previous attempt. The functions here start and end those
// spans, and do nothing if tracing is off.

// startSpan starts the span of an attempt, and puts it into the attempt's context. Call it before other goroutines
// see the attempt.
func (a *attempt) startSpan(node string) {
	if !tracing.On() {
		return
	}
	c := a.claim
	var links []trace.Link
	if link := trace.LinkFromContext(tracing.WithParent(context.Background(), c.PreviousSpan())); link.SpanContext.IsValid() {
		links = append(links, link)
	}
	a.Context, a.span = tracing.Start(tracing.WithParent(a.Context, c.Traceparent()), "process "+c.Queue, trace.SpanKindConsumer,
		tracing.Job("process", c.Queue, c.Kind, c.ID), trace.WithLinks(links...), trace.WithAttributes(
			attribute.String("messaging.client.id", node),
			attribute.Int("messaging.message.body.size", len(c.Payload)),
			attribute.Int("kelpie.job.attempt", c.Attempt),
		))
	c.SetSpan(tracing.Traceparent(a))
}

// endSpan records the outcome in a span and ends it. span may be nil. result is nil if a pull worker has settled
// the job.
func endSpan(span trace.Span, result *jobrun.Result) {
	if span == nil {
		return
	}
	if result != nil && span.IsRecording() {
		span.SetAttributes(attribute.Stringer("kelpie.job.outcome", result.Verb))
		if f, failed := result.Failure(); failed {
			tracing.Fail(span, f.Reason, jobdata.CutError(f.Error, tracing.MaxText))
		}
	}
	span.End()
}

// traceSettlement records the result that a pull worker has sent. The result gets a span of its own, because the
// span of the attempt may be on another node.
func traceSettlement(l pull.Lease, result *jobrun.Result) {
	if l.Span == "" || !tracing.On() {
		return
	}
	_, span := tracing.Start(tracing.WithParent(context.Background(), l.Span), "settle "+l.Queue, trace.SpanKindClient,
		tracing.Job("settle", l.Queue, result.Claim().Kind, l.ID))
	endSpan(span, result)
}
