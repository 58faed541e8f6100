//go:build demo

package otlp

import (
	"context"
	"errors"

	sdk "go.opentelemetry.io/otel/sdk/trace"
)

// newExporter stands in for the function in exporter.go in the builds of "make dev" and "make demo". Those leave
// the real exporters out, because gRPC takes long to download and compile. A user who asks such a build for traces
// gets this error as a warning, and the command runs without traces.
func newExporter(context.Context, bool) (sdk.SpanExporter, error) {
	return nil, errors.New(`the program of "make dev" and "make demo" has no exporters; use "make build"`)
}
