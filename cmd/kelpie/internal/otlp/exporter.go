//go:build !demo

package otlp

import (
	"context"
	"strings"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracegrpc"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// newExporter returns the client that sends spans to an OpenTelemetry collector, by gRPC or HTTP as the OTEL_*
// variables say. If retry is true, it repeats a failed export for up to 5 seconds. It has a file of its own because
// builds with the tag "demo" use exporter_demo.go instead, to avoid compiling gRPC.
func newExporter(ctx context.Context, retry bool) (sdk.SpanExporter, error) {
	policy := otlptracehttp.RetryConfig{Enabled: retry, InitialInterval: time.Second, MaxInterval: 2 * time.Second, MaxElapsedTime: 5 * time.Second}
	overGRPC := []otlptracegrpc.Option{otlptracegrpc.WithRetry(otlptracegrpc.RetryConfig(policy))}
	overHTTP := []otlptracehttp.Option{otlptracehttp.WithRetry(policy)}
	if env(exporterVariable("ENDPOINT")) == "" { // the standard's default is http://localhost, but the SDK's is https
		overGRPC, overHTTP = append(overGRPC, otlptracegrpc.WithInsecure()), append(overHTTP, otlptracehttp.WithInsecure())
	}
	if strings.EqualFold(env(exporterVariable("PROTOCOL")), "grpc") {
		return otlptracegrpc.New(ctx, overGRPC...)
	}
	return otlptracehttp.New(ctx, overHTTP...)
}
