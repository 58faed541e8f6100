// Package tracing creates the OpenTelemetry spans of jobs, so that a trace can follow a job from the code that
// enqueues it to its handler. The job carries the link between them as a W3C traceparent. docs/reference/traces.md
// lists the spans.
//
// The package uses the global tracer provider. Until the program sets one, it creates no span and allocates
// nothing.
package tracing

import (
	"context"
	"encoding/hex"
	"reflect"
	"strings"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/propagation"
	"go.opentelemetry.io/otel/trace"
	"go.opentelemetry.io/otel/trace/noop"
)

// On reports whether the program has set a tracer provider. The check is needed because even the default provider,
// which records nothing, allocates for each span. Only the name of its type identifies that provider.
func On() bool {
	p := otel.GetTracerProvider()
	_, off := p.(noop.TracerProvider)
	return !off && p != nil && reflect.TypeOf(p).String() != "*global.tracerProvider"
}

// Start starts a span. Check On first, since the arguments allocate.
func Start(ctx context.Context, name string, kind trace.SpanKind, o ...trace.SpanStartOption) (context.Context, trace.Span) {
	return otel.Tracer("github.com/kelpiehq/kelpie").Start(ctx, valid(name), append(o, trace.WithSpanKind(kind))...)
}

// Job returns the attributes that all spans of a job have. operation is send, process or settle.
func Job(operation, queue, kind, id string) trace.SpanStartOption {
	return trace.WithAttributes(
		attribute.String("messaging.system", "kelpie"),
		attribute.String("messaging.operation.type", operation),
		attribute.String("messaging.operation.name", operation),
		attribute.String("messaging.destination.name", queue),
		Text("messaging.message.id", id),
		Text("kelpie.job.kind", kind),
	)
}

// Text returns a string attribute for a value that may be long or may not be UTF-8.
func Text(key, value string) attribute.KeyValue { return attribute.String(key, valid(value)) }

// Fail marks a span as failed. errorType must come from a small set.
func Fail(span trace.Span, errorType, text string) {
	span.SetAttributes(attribute.String("error.type", errorType))
	span.SetStatus(codes.Error, valid(text))
}

// MaxText is how many bytes of a text a span keeps.
const MaxText = 1 << 10

// valid cuts s to about MaxText bytes, and replaces invalid UTF-8, because one invalid string would fail the export
// of a whole batch of spans.
func valid(s string) string { return strings.ToValidUTF8(s[:min(len(s), MaxText)], "\uFFFD") }

// WithParent returns ctx with the span that a W3C traceparent names. It ignores an invalid one.
func WithParent(ctx context.Context, traceparent string) context.Context {
	if traceparent == "" {
		return ctx
	}
	return propagation.TraceContext{}.Extract(ctx, propagation.MapCarrier{"traceparent": traceparent})
}

// Traceparent returns the W3C traceparent of the span in ctx, or "".
func Traceparent(ctx context.Context) string {
	if s := trace.SpanContextFromContext(ctx); s.IsValid() {
		return string(AppendTraceparent(make([]byte, 0, 64), s))
	}
	return ""
}

// AppendTraceparent appends the W3C traceparent of a valid span.
func AppendTraceparent(b []byte, s trace.SpanContext) []byte {
	traceID, spanID := s.TraceID(), s.SpanID()
	b = hex.AppendEncode(append(b, "00-"...), traceID[:])
	b = hex.AppendEncode(append(b, '-'), spanID[:])
	if s.IsSampled() {
		return append(b, "-01"...)
	}
	return append(b, "-00"...)
}
