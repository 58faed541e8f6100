package flows

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Rescan begins a scan of each running flow now. Call it after Redis's clock was set back, which delays all
// planned passes. It retries after errors until it succeeds or ctx ends.
func (r *Runner) Rescan(ctx context.Context) {
	uids, err := r.runningFlows(ctx)
	for err != nil && sleep(ctx, retryEvery, nil) {
		uids, err = r.runningFlows(ctx)
	}
	for more := true; more; more = len(uids) > 0 && sleep(ctx, retryEvery, nil) {
		uids = slices.DeleteFunc(uids, func(uid string) bool { return ctx.Err() != nil || r.rescanFlow(ctx, uid) })
	}
}

func (r *Runner) runningFlows(ctx context.Context) ([]string, error) {
	uids, err := r.store.Redis.ZRange(ctx, r.store.Keys.Flow("", "running"), 0, -1).Result()
	return uids, store.WrapError("list running flows", err)
}

// rescanFlow reports whether the flow's next pass is now planned by the present clock.
func (r *Runner) rescanFlow(ctx context.Context, uid string) bool {
	p := &pass{runner: r, sender: <-r.senders, ages: map[string]int64{}, replans: true}
	defer func() { r.senders <- p.sender }()
	if _, err := p.run(ctx, uid, nil); err != nil {
		r.report(err)
		return false
	}
	notify(r.poked)
	return !p.replans
}

// replan makes a running flow due, and its scan too. A pass that saves it clears replans.
func (p *pass) replan() {
	p.replans = p.replans && p.exists() && p.State == Running
	if p.replans {
		p.due = true
		p.Scan.At = min(p.Scan.At, p.now)
	}
}
