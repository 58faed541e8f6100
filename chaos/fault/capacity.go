package fault

import (
	"context"
	"errors"
	"fmt"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// A queue with a capacity refuses new jobs of producers while it is full. To test that under load, this fault acts
// as an operator who suddenly gives every queue a small capacity, and removes it again later. It breaks nothing.
// Producers then get refusals while other faults hit the cluster, and the judge can check that no queue exceeded
// its capacity and that no refused job ran.

var capacityKind = Kind{
	Name: "capacity", Says: "an operator gives each queue a capacity of Times jobs, and removes it after For",
	Aims: []string{operator}, oneByOne: true, // so that it claims no target
	inject: func(ctx context.Context, i *injection) error {
		i.onHeal(func(ctx context.Context) (err error) {
			poll(ctx, repairTimeout, func() bool { // another fault may have stopped Redis
				err = i.w.limitCapacities(ctx, 0)
				return err == nil
			})
			return err
		})
		if err := i.w.limitCapacities(ctx, i.fault.Times); err != nil {
			return err
		}
		i.record(history.FaultEvent{Phase: history.Hit, Target: operator, Note: fmt.Sprintf("%d jobs", i.fault.Times)})
		i.wait(ctx)
		return nil
	},
}

// limitCapacities sets the capacity of all the run's queues to n. 0 removes the capacity.
func (w *World) limitCapacities(ctx context.Context, n int) (err error) {
	for _, name := range w.Settings.Queues {
		err = errors.Join(err, w.Space.LimitCapacity(ctx, name, n))
	}
	return err
}
