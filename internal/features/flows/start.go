package flows

import (
	"context"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
)

// This file is a shortcut that lets a pass (pass.go) enqueue the jobs of a step that the same pass has started.
//
// Example: a pass records the completion of the step "resize", and so starts the step "publish". Without the
// shortcut, a second pass would ask the queue for the job of "publish", find it missing, save again and enqueue
// it. With the shortcut, each step of a chain needs one pass and four calls to Redis.

// takeStarted decides to enqueue the first jobs of the steps that this pass has just started. It assumes that
// these jobs are missing from their queues, and does not ask. Such a job can exist only if a failover has lost
// an earlier start of its step. The enqueue then leaves the job alone and reports its id, and the next pass
// looks at it.
//
// takeStarted does nothing if Redis is full, a queue has failed, or the pass has other jobs to enqueue. That is
// safe, because any job that it does not take stays unsent, and a later pass enqueues it in the usual way.
func (p *pass) takeStarted(ctx context.Context) {
	if p.full || p.failure != nil || len(p.Enqueue) > 0 {
		return
	}
	// The error is ignored, because the next pass reads the same jobs and reports an error that persists.
	jobs, current, _ := p.jobsOf(ctx, p.JustStarted(p.Writes))
	for _, j := range jobs {
		if !current || !p.knowsAge(ctx, p.Plan.Steps[j.Number.Step()].Queue) {
			return
		}
		p.Decide(j, flowrules.Found{}, &p.Decisions)
		p.Status.Steps[j.Number.Step()].Sent++
		if p.runner.ends.isRefused.Load() { // no announcement will tell of the job's end
			p.ScanSoon(p.now)
		}
	}
}

// knowsAge makes sure that p.ages contains the time of a queue, and reports whether it does. An enqueue must
// carry a time from before the save, so that Redis can reject it if it arrives too late. A look normally
// provides that time. If this pass has made no look at the queue, knowsAge asks for the time.
func (p *pass) knowsAge(ctx context.Context, queue string) bool {
	return p.ages[queue] != 0 || p.onQueue(ctx, queue, func(ctx context.Context) error {
		now, err := p.store.NowOf(ctx, queue)
		if err == nil {
			p.ages[queue] = now.UnixMilli()
		}
		return err
	})
}
