package chaos

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
)

// If Redis loses writes, Kelpie must tell the operator, and it must raise no such alarm otherwise. So at its end a
// run reads the problems that "kelpie top" would show, and keeps those about lost data for the judge.

// announceWithin is how long nodes may take to reconnect after the last fault and report a loss.
const announceWithin = 3 * time.Second

// readLosses returns the problems about lost data, as "kelpie top" shows them.
func (r *run) readLosses(ctx context.Context) (all []string, err error) {
	if r.plan.Loss.Announced {
		if err := history.Sleep(ctx, announceWithin); err != nil {
			return nil, err
		}
	}
	s, err := overview.Read(ctx, r.space, time.Second)
	if err != nil {
		return nil, err
	}
	for _, p := range s.Problems {
		if p.Rule == overview.RuleDataLoss {
			all = append(all, p.Title+" "+p.Detail)
		}
	}
	return all, nil
}
