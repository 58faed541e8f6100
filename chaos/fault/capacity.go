package fault

import (
	"context"
	"errors"
	"fmt"

	"github.com/kelpiehq/kelpie/chaos/history"
)

var capacityKind = Kind{
	Name: "capacity", Says: "an operator gives each queue a capacity of Times jobs, and removes it after For",
	Aims: []string{Operator}, oneByOne: true, // it claims nothing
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
		i.record(history.FaultEvent{Phase: history.Hit, Target: Operator, Note: fmt.Sprintf("%d jobs", i.fault.Times)})
		i.wait(ctx)
		return nil
	},
}

func (w *World) limitCapacities(ctx context.Context, n int) (err error) {
	for _, name := range w.Settings.Queues {
		err = errors.Join(err, w.Space.LimitCapacity(ctx, name, n))
	}
	return err
}
