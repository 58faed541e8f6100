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
