package command

import (
	"context"
	"path/filepath"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// If OpenTelemetry tracing is on, each run of an external program gets a span within the trace of its job. The span
// shows which program ran, how long it took and how it exited. The program receives the span in TRACEPARENT, so
// that its own spans appear below it.

// startSpan starts the span of a program. The span is nil if traces are off.
func (h *Handler) startSpan(ctx context.Context) (context.Context, trace.Span) {
	if !tracing.On() {
		return ctx, nil
	}
	name := filepath.Base(h.path)
	return tracing.Start(ctx, name, trace.SpanKindClient, trace.WithAttributes(tracing.Text("process.executable.name", name)))
}

// endSpan ends the span of a program. p is nil if the program did not start.
func endSpan(span trace.Span, p *process, err error) {
	if span == nil {
		return
	}
	if p != nil && p.cmd.ProcessState != nil {
		span.SetAttributes(attribute.Int("process.pid", p.cmd.ProcessState.Pid()), attribute.Int("process.exit.code", p.cmd.ProcessState.ExitCode()))
	}
	if err != nil {
		tracing.Fail(span, "_OTHER", jobdata.CutError(err.Error(), tracing.MaxText))
	}
	span.End()
}
