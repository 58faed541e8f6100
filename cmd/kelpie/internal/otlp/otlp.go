// Package otlp sends the trace spans of this process to an OpenTelemetry collector, if the standard OTEL_*
// variables ask for that. Traces must never make a command fail or hang. So a wrong variable or an unreachable
// collector only causes a warning, and an exiting process waits at most half a second for its last spans.
package otlp

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/sdk/resource"
	sdk "go.opentelemetry.io/otel/sdk/trace"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
)

// FlushTimeout is how long an exiting process waits for the collector. Tests change it.
var FlushTimeout = 500 * time.Millisecond

// queueSize is the default for how many spans may wait for export. The SDK's own default of 2,048 would overflow
// when a single file of jobs is enqueued.
const queueSize = 16384

// Options describe the process.
type Options struct {
	Version string
	Retry   bool // repeat a failed export; a short command has no time for it
	Warn    func(string)
}

// Start sets the global tracer provider, if the variables ask for traces. It does not wait for the collector. Call
// stop before the process exits, to send the last spans.
func Start(o Options) (stop func()) {
	var seen sync.Map // the SDK reads some variables twice, and reports their faults twice
	write := func(text string) { o.Warn("traces: " + strings.Join(strings.Fields(text), " ")) }
	warnf := func(format string, args ...any) {
		text := fmt.Sprintf(format, args...)
		if _, isRepeat := seen.LoadOrStore(text, true); !isRepeat {
			write(text)
		}
	}
	if !wanted(warnf) {
		return func() {}
	}
	dropHarmful(warnf)
	otel.SetLogger(logr.Discard()) // the SDK's own log quotes a wrong header, which can be a secret
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { warnf("check the OTEL_* variables: %v", err) }))
	ctx := context.Background()
	client, err := newExporter(ctx, o.Retry)
	if err != nil {
		warnf("%v; traces are off", err)
		return func() {}
	}
	// The error is ignored, because the provider reads the variables again and reports it then.
	self, _ := resource.New(ctx, resource.WithHost(), resource.WithTelemetrySDK(),
		resource.WithAttributes(attribute.String("service.name", "kelpie"), attribute.String("service.version", o.Version)), resource.WithFromEnv())
	var batch []sdk.BatchSpanProcessorOption
	if env("OTEL_BSP_MAX_QUEUE_SIZE") == "" {
		batch = append(batch, sdk.WithMaxQueueSize(queueSize))
	}
	e := &exporter{SpanExporter: client, warn: write}
	provider := sdk.NewTracerProvider(sdk.WithResource(self), sdk.WithBatcher(e, batch...))
	otel.SetTracerProvider(provider)
	return func() {
		ctx, cancel := context.WithTimeout(ctx, FlushTimeout)
		defer cancel()
		if provider.Shutdown(ctx) != nil && !e.failing.Load() {
			warnf("the collector did not answer within %v; the last spans may be lost", FlushTimeout)
		}
	}
}

// Parent returns ctx with the span from the variable TRACEPARENT as its parent span, so that a command can continue
// the trace of the script that runs it.
func Parent(ctx context.Context, warn func(string)) context.Context {
	value := env("TRACEPARENT")
	if ctx = tracing.WithParent(ctx, value); value != "" && tracing.Traceparent(ctx) == "" {
		warn(fmt.Sprintf("traces: TRACEPARENT %.80q is ignored: must be 00-TRACEID-SPANID-FLAGS, with 32, 16 and 2 hex digits", value))
	}
	return ctx
}

func env(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// exporter wraps the real exporter, and turns its errors into a warning at most once a minute.
type exporter struct {
	sdk.SpanExporter
	warn     func(string)
	failing  atomic.Bool
	warnedAt time.Time // needs no lock, because the SDK exports one batch at a time
}

func (e *exporter) ExportSpans(ctx context.Context, spans []sdk.ReadOnlySpan) error {
	err := e.SpanExporter.ExportSpans(ctx, spans)
	if err != nil && time.Since(e.warnedAt) > time.Minute {
		e.warnedAt = time.Now()
		e.warn(fmt.Sprintf("spans are lost, since the collector did not take them: %.400s", err))
	}
	e.failing.Store(err != nil)
	return nil
}
