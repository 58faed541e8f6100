// Package otlp sends the spans of this process to a collector, if the OTEL_* variables ask for
// it. Each problem is a warning: traces never make a command fail.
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

// FlushTimeout is how long a process that ends waits for the collector. Tests change it.
var FlushTimeout = 500 * time.Millisecond

// queueSize is the default number of spans that wait for export. One file of jobs would overflow
// the 2,048 of the SDK.
const queueSize = 16384

// Options describe the process.
type Options struct {
	Version string
	Retry   bool // repeat a failed export; a short command has no time for it
	Warn    func(string)
}

// Start sets the global tracer provider if traces are wanted. It does not wait for the collector.
// stop sends the last spans.
func Start(o Options) (stop func()) {
	w := &warner{to: o.Warn, seen: map[string]bool{}}
	if !wanted(w.warnf) {
		return func() {}
	}
	dropInvalid(w.warnf)
	otel.SetLogger(logr.New(w))
	otel.SetErrorHandler(otel.ErrorHandlerFunc(func(err error) { w.Error(err, "") }))
	ctx := context.Background()
	client, err := newExporter(ctx, o.Retry)
	if err != nil {
		w.warnf("%v; traces are off", err)
		return func() {}
	}
	// The provider reads the variables again, and reports their errors.
	self, _ := resource.New(ctx, resource.WithHost(), resource.WithTelemetrySDK(),
		resource.WithAttributes(attribute.String("service.name", "kelpie"), attribute.String("service.version", o.Version)), resource.WithFromEnv())
	var batch []sdk.BatchSpanProcessorOption
	if env("OTEL_BSP_MAX_QUEUE_SIZE") == "" {
		batch = append(batch, sdk.WithMaxQueueSize(queueSize))
	}
	e := &exporter{SpanExporter: client, warn: w.write}
	provider := sdk.NewTracerProvider(sdk.WithResource(self), sdk.WithBatcher(e, batch...))
	otel.SetTracerProvider(provider)
	return func() {
		ctx, cancel := context.WithTimeout(ctx, FlushTimeout)
		defer cancel()
		if provider.Shutdown(ctx) != nil && !e.failing.Load() {
			w.warnf("the collector did not answer within %v; the last spans may be lost", FlushTimeout)
		}
		w.warnOfDropped(0)
	}
}

// Parent returns ctx with the span that the variable TRACEPARENT names.
func Parent(ctx context.Context, warn func(string)) context.Context {
	value := env("TRACEPARENT")
	if ctx = tracing.WithParent(ctx, value); value != "" && tracing.Traceparent(ctx) == "" {
		warn(fmt.Sprintf("traces: TRACEPARENT %.80q is ignored: must be 00-TRACEID-SPANID-FLAGS, with 32, 16 and 2 hex digits", value))
	}
	return ctx
}

func env(name string) string { return strings.TrimSpace(os.Getenv(name)) }

// exporter warns about failed exports, at most once a minute.
type exporter struct {
	sdk.SpanExporter
	warn     func(string)
	failing  atomic.Bool
	warnedAt time.Time // the SDK exports one batch at a time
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

// warner writes warnings. It is also the log of the SDK, a logr.LogSink.
type warner struct {
	to   func(string)
	mu   sync.Mutex
	seen map[string]bool

	dropped    atomic.Uint32 // spans
	reported   uint32        // of those
	reportedAt time.Time
}

func (w *warner) write(text string) { w.to("traces: " + strings.Join(strings.Fields(text), " ")) }

// warnf writes each text once: the SDK reads some variables twice.
func (w *warner) warnf(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if text := fmt.Sprintf(format, args...); !w.seen[text] && len(w.seen) < 100 {
		w.seen[text] = true
		w.write(text)
	}
}

// Error leaves out the values, since a header can be a secret.
func (w *warner) Error(err error, doing string, _ ...any) {
	w.warnf("check the OTEL_* variables: %s", strings.TrimPrefix(fmt.Sprintf("%s: %v", doing, err), ": "))
}

// Info notes how many spans were dropped. The SDK tells that only in its debug log.
func (w *warner) Info(_ int, _ string, pairs ...any) {
	for i := 0; i+1 < len(pairs); i += 2 {
		if total, ok := pairs[i+1].(uint32); ok && pairs[i] == "total_dropped" {
			w.dropped.Store(total)
			w.warnOfDropped(time.Minute)
		}
	}
}

// warnOfDropped reports newly dropped spans, unless the last report is younger than pause.
func (w *warner) warnOfDropped(pause time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if total := w.dropped.Load(); total != w.reported && time.Since(w.reportedAt) >= pause {
		w.write(fmt.Sprintf("%d spans are lost, since they came faster than the collector took them: "+
			"sample with OTEL_TRACES_SAMPLER, or raise OTEL_BSP_MAX_QUEUE_SIZE", total-w.reported))
		w.reported, w.reportedAt = total, time.Now()
	}
}

func (*warner) Init(logr.RuntimeInfo)            {}
func (*warner) Enabled(int) bool                 { return true }
func (w *warner) WithValues(...any) logr.LogSink { return w }
func (w *warner) WithName(string) logr.LogSink   { return w }
