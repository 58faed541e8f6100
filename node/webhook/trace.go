package webhook

import (
	"context"
	"net"
	"strconv"
	"strings"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/queue"
)

// sendTraced sends a webhook's request. If OpenTelemetry tracing is on, it records the request as a span in the
// job's trace, so that a slow or failing receiver shows up there. It also sets the header Traceparent, so that the
// receiver can continue the trace, unless the payload has set that header.
//
// The span leaves out the path and the query of the URL, because they often contain a secret.
func (h *Handler) sendTraced(ctx context.Context, job *queue.Info, p plan) (answer, error) {
	if !tracing.On() {
		return h.send(ctx, job, p)
	}
	host, digits, _ := net.SplitHostPort(p.host) // plan has checked it
	port, _ := strconv.Atoi(digits)
	ctx, span := tracing.Start(ctx, p.method, trace.SpanKindClient, trace.WithAttributes(
		attribute.String("http.request.method", p.method), attribute.String("url.scheme", p.url.Scheme),
		tracing.Text("server.address", host), attribute.Int("server.port", port)))
	defer span.End()
	if parent := tracing.Traceparent(ctx); parent != "" && p.header["Traceparent"] == nil {
		p.header.Set("Traceparent", parent)
	}
	got, err := h.send(ctx, job, p)
	switch {
	case isTimeout(err):
		tracing.Fail(span, "timeout", err.Error())
	case err != nil: // record only the phase, because the rest can quote an answer that repeats the path
		phase, _, _ := strings.Cut(err.Error(), ":")
		tracing.Fail(span, "_OTHER", phase)
	default:
		span.SetAttributes(attribute.Int("http.response.status_code", got.status))
		if got.status/100 != 2 {
			tracing.Fail(span, strconv.Itoa(got.status), "")
		}
	}
	return got, err
}
