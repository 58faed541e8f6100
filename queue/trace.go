package queue

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// A job runs later, and in another process, than the web request that enqueued it. A trace in OpenTelemetry should
// still connect the two. So each enqueue gets a span of its own, and the job's header stores the identity of that
// span. The spans of the job's attempts can then refer to it.

// startSpan starts the tracing span of a prepared request, and returns the function that ends it. Without a tracer
// provider it starts no span and returns nil, and the job stores the span that ctx contains, if any.
func (r *Request) startSpan(ctx context.Context) (end func(sender.Result)) {
	span := trace.SpanFromContext(ctx)
	on := tracing.On()
	if on {
		_, span = tracing.Start(ctx, "send "+r.Queue, trace.SpanKindProducer, tracing.Job("send", r.Queue, r.Kind, r.ID),
			trace.WithAttributes(attribute.Int("messaging.message.body.size", len(r.Payload))))
	}
	if !span.SpanContext().IsValid() {
		return nil
	}
	r.span = span
	if !on {
		return nil
	}
	return func(result sender.Result) { endSpan(span, result) }
}

// endSpan ends the span of an enqueue. A duplicate job is recorded as an attribute, and does not mark the span as
// failed.
func endSpan(span trace.Span, result sender.Result) {
	switch err := result.Err; {
	case errors.Is(err, ErrExists), errors.Is(err, ErrDuplicate), err == nil && result.Replaced:
		span.SetAttributes(attribute.Bool("kelpie.job.duplicate", true), tracing.Text("messaging.message.id", result.ID))
	case err != nil:
		tracing.Fail(span, "_OTHER", err.Error())
	}
	span.End()
}
