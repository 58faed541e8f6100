package chaos

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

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

// awaitQueue waits until a queue exists, and returns false if ctx ends first. Where only pull
// workers serve a queue, it begins with its first job.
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

// operateLimits gives a queue limits and then rates, until the run's duration is over. Both are below
// what the workers can do. The judge reads them from the log. Rates come last: after one, a queue
// gives no job ahead until it was empty.
func (r *run) operateLimits(ctx context.Context, name string) error {
	limit := func(n int) error { return r.space.Limit(ctx, name, n) }
	rate := func(n int) error { return r.space.LimitRate(ctx, name, queue.Rate{Jobs: 10 * n}) }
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
