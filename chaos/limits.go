package chaos

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// The limits of a queue must hold even if an operator changes them while jobs run, so in some scenarios the run
// plays that operator. For a queue with groups, groups.go makes the changes. For the queue that Work.LimitedQueue
// names, this file sets a limit or a rate for a second and removes it for a second, which tests workers that
// prefetch jobs.

// limitsInterval is how long a queue has a limit or a rate, and how long it then has none.
const limitsInterval = time.Second

// operateQueue runs the operator of the i-th queue, if the run has one.
func (r *run) operateQueue(ctx context.Context, i int) error {
	name, work := r.plan.Settings.Queues[i], r.plan.Settings.Work
	switch {
	case work.HasGroups(name) && r.awaitQueue(ctx, name):
		return r.operateGroups(ctx, i)
	case work.LimitedQueue == name && r.awaitQueue(ctx, name):
		return r.operateLimits(ctx, name)
	}
	return nil
}

// awaitQueue waits until a queue exists, and returns false if ctx ends first. A queue that only pull workers serve
// does not exist before its first job.
func (r *run) awaitQueue(ctx context.Context, name string) bool {
	for {
		if _, err := r.space.Queue(ctx, name); !errors.Is(err, queue.ErrNoQueue) {
			return true
		}
		if history.Sleep(ctx, 50*time.Millisecond) != nil {
			return false
		}
	}
}

// operateLimits sets and removes a limit of 1 to 5 active jobs, and in the last third of the run a rate of 10 to 50
// jobs. Both are below what the workers can do, and the judge reads them from the log. The rates come last, because
// a queue that has had a rate lets no worker prefetch until the queue has been empty.
func (r *run) operateLimits(ctx context.Context, name string) error {
	limit := func(n int) error { return r.space.Limit(ctx, name, n) }
	rate := func(n int) error { return r.space.SetLimits(ctx, name, queue.Limits{Rate: &queue.Rate{Jobs: 10 * n}}) }
	end := time.Now().Add(r.plan.Settings.Duration)
	for i := 0; time.Now().Before(end); i++ {
		set := limit
		if time.Until(end) < r.plan.Settings.Duration/3 {
			set = rate
		}
		for _, n := range []int{1 + i%5, 0} {
			if history.Sleep(ctx, limitsInterval) != nil {
				return nil
			}
			if err := set(n); err != nil && ctx.Err() == nil {
				return err
			}
		}
	}
	return nil
}
