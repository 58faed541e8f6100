package session

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/queue"
)

// slowParent holds a fetcher for a second while it makes the context of an attempt.
type slowParent struct {
	context.Context
	reached atomic.Bool
}

func (p *slowParent) Done() <-chan struct{} {
	if !p.reached.Swap(true) {
		pass(time.Second)
	}
	return nil
}

func TestAJobThatIsAboutToStartIsCountedAndAwaited(t *testing.T) {
	t.Parallel()
	virtual.Only(t, func(t *testing.T) {
		h, parent := newSpace(t), &slowParent{Context: context.Background()}
		r := h.runner("n1", 1, func(ctx context.Context, _ *jobrun.Claim) error {
			pass(20 * time.Second)
			return ctx.Err()
		})
		r.env.Values, r.env.DrainTimeout = parent, 25*time.Second
		n := h.start(r)
		h.enqueue("work", "1", queue.JobOptions{MaxAttempts: 1})
		testkit.Eventually(t, "the job is about to start", parent.reached.Load)
		if got := n.Current().ActiveJobs(); got != 1 {
			t.Errorf("%d active jobs, want 1", got)
		}
		testkit.Check(t, n.stop())
		if got := h.totals(); got.Completed != 1 {
			t.Errorf("the job has not completed: %+v", got)
		}
	})
}
