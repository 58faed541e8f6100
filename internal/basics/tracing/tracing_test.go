package tracing_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace/noop"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestEachEnqueuedJobStoresItsOwnSpan(t *testing.T) {
	spans := tracetest.NewSpanRecorder()
	otel.SetTracerProvider(sdk.NewTracerProvider(sdk.WithSpanProcessor(spans)))
	defer otel.SetTracerProvider(noop.NewTracerProvider())
	space, ctx := queuetest.New(t), t.Context()
	c, plain := space.Client(), queue.Request{Kind: "mail"}
	unique := queue.Request{Kind: "mail", JobOptions: queue.JobOptions{Unique: "key", Expires: time.Hour, Await: true}}
	id, err := c.Enqueue(ctx, plain)
	results := append(c.EnqueueMany(ctx, []queue.Request{plain, plain, unique}), queue.Result{ID: id, Err: err})
	for _, r := range c.EnqueueAll(ctx, slices.Values([]queue.Request{plain, plain})) {
		results = append(results, r)
	}
	for _, r := range results {
		body := space.Redis().HGet(ctx, store.Of(c).Keys.Of("default", "jobs"), r.ID).Val()
		if r.Err != nil || !slices.ContainsFunc(spans.Ended(), func(s sdk.ReadOnlySpan) bool {
			return slices.Contains(s.Attributes(), attribute.String("messaging.message.id", r.ID)) &&
				strings.Contains(body, string(tracing.AppendTraceparent([]byte(" p"), s.SpanContext())))
		}) {
			t.Errorf("job %v with the body %q has no span", r, body)
		}
	}

	_, err = c.Enqueue(ctx, unique)
	if s := spans.Ended()[6]; s.Status().Code != codes.Unset || !slices.Contains(s.Attributes(), attribute.Bool("kelpie.job.duplicate", true)) {
		t.Errorf("a duplicate (%v): %v, %v", err, s.Status(), s.Attributes())
	}
	for range c.EnqueueAll(ctx, slices.Values(slices.Repeat([]queue.Request{plain}, 5))) {
		break
	}
	_ = c.Close()
	_, err = c.Enqueue(ctx, plain)
	if ended := spans.Ended(); len(ended) != len(spans.Started()) || ended[len(ended)-1].Status().Code != codes.Error {
		t.Errorf("after %v: %d of %d spans have ended, the last with %v", err, len(ended), len(spans.Started()), ended[len(ended)-1].Status())
	}
}
