//go:build demo

package otlp

import (
	"context"
	"errors"

	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// "make demo" leaves the exporters out, since gRPC takes long to download and compile.
func newExporter(context.Context, bool) (sdk.SpanExporter, error) {
	return nil, errors.New(`the program of "make dev" and "make demo" has no exporters; use "make build"`)
}
