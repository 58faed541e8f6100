package session

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

func TestTracesThatAreOffAllocateNothing(t *testing.T) {
	c := new(jobrun.Claim)
	c.SetSpan("00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01")
	a, result := newAttempt(t.Context(), c, nil, time.Now()), c.Released()
	if n := testing.AllocsPerRun(10000, func() {
		a.startSpan("n1")
		traceSettlement(pull.LeaseOf(c), result)
		endSpan(a.span, result)
	}); n != 0 {
		t.Errorf("%v allocations for an attempt", n)
	}
}
