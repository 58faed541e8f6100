package queue

import (
	"context"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/tracing"
)

func TestTracesThatAreOffAllocateNothing(t *testing.T) {
	traced := tracing.WithParent(t.Context(), "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
	for name, ctx := range map[string]context.Context{"without a parent": t.Context(), "with a parent": traced} {
		if n := testing.AllocsPerRun(10000, func() {
			r := Request{Kind: "mail", JobOptions: JobOptions{Priority: &priorities[0]}}
			if job := r.start(ctx); (job.Terms.Traceparent[0] != 0) != (ctx == traced) || job.OnResult != nil {
				t.Fatalf("%s: the job has the wrong span", name)
			}
		}); n != 0 {
			t.Errorf("%s: %v allocations for a job", name, n)
		}
	}
}
