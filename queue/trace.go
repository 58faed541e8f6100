package queue

import (
	"context"
	"errors"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
)

// startSpan starts the tracing span of a prepared request. Without a tracer provider it starts no span, and the
// job stores the span that ctx contains, if any.
func (r *Request) startSpan(ctx context.Context) {
	span := trace.SpanFromContext(ctx)
	on := tracing.On()
	if on {
		_, span = tracing.Start(ctx, "send "+r.Queue, trace.SpanKindProducer, tracing.Job("send", r.Queue, r.Kind, r.ID),
			trace.WithAttributes(attribute.Int("messaging.message.body.size", len(r.Payload))))
	}
	if span.SpanContext().IsValid() {
		r.span, r.ownSpan = span, on
	}
}

// endSpan ends the span that startSpan has started. A duplicate job is recorded as an attribute, and does not
// mark the span as failed.
func (r *Request) endSpan(result Result) {
	if !r.ownSpan {
		return
	}
	switch err := result.Err; {
	case errors.Is(err, ErrExists), errors.Is(err, ErrDuplicate), err == nil && result.Replaced:
		r.span.SetAttributes(attribute.Bool("kelpie.job.duplicate", true), tracing.Text("messaging.message.id", result.ID))
	case err != nil:
		tracing.Fail(r.span, "_OTHER", err.Error())
	}
	r.span.End()
}
