package flows

import (
	"context"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
)

// takeStarted takes the first jobs of the steps that this pass has started, so that they need no pass
// of their own. It counts them as missing without a look. One exists only if a failover has lost an
// earlier start of its step. The enqueue then leaves it alone, and the next pass looks at it.
//
// Any job that it does not take stays unsent, and the flow is due at once.
func (p *pass) takeStarted(ctx context.Context) {
	if p.full || p.failure != nil || len(p.Enqueue) > 0 {
		return
	}
	jobs, current, _ := p.jobsOf(ctx, p.JustStarted(p.Writes)) // the next pass would meet the error too
	for _, j := range jobs {
		if !current || !p.knowsAge(ctx, p.Plan.Steps[j.Number.Step()].Queue) {
			return
		}
		p.Decide(j, flowrules.Found{}, &p.Decisions)
		p.Status.Steps[j.Number.Step()].Sent++
		p.ScanSoon(p.now)
	}
}

// knowsAge asks for the time of a queue, unless a look has given it. It reports whether the pass has it.
func (p *pass) knowsAge(ctx context.Context, queue string) bool {
	return p.ages[queue] != 0 || p.onQueue(ctx, queue, func(ctx context.Context) error {
		now, err := p.store.NowOf(ctx, queue)
		if err == nil {
			p.ages[queue] = now.UnixMilli()
		}
		return err
	})
}
