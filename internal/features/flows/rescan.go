package flows

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
)

// This file restarts the scans of flows after Redis's clock was set back. A scan is the periodic check of a
// flow's unfinished jobs against their queues, and the record stores the time of the next scan by Redis's clock.
//
// Example: a scan is planned for 12:00:30. At 12:00:00 a failover promotes a replica whose clock shows 11:00:00.
// Without Rescan, the scan would come an hour late, and a lost enqueue would stay unnoticed for that hour.

// Rescan makes the scan of each running flow due now. Call it after Redis's clock was set back, because that
// delays all planned passes. It makes one pass over each flow, and tries the flows that it could not save again
// every second, until all are done or ctx ends.
func (r *Runner) Rescan(ctx context.Context) {
	uids, err := r.runningFlows(ctx)
	for err != nil && sleep(ctx, retryEvery, nil) {
		uids, err = r.runningFlows(ctx)
	}
	for more := true; more; more = len(uids) > 0 && sleep(ctx, retryEvery, nil) {
		uids = slices.DeleteFunc(uids, func(uid string) bool { return ctx.Err() != nil || r.rescanFlow(ctx, uid) })
	}
}

// runningFlows returns the uids of all running flows.
func (r *Runner) runningFlows(ctx context.Context) ([]string, error) {
	uids, err := r.store.Redis.ZRange(ctx, r.store.Keys.Flow("", "running"), 0, -1).Result()
	return uids, store.WrapError("list running flows", err)
}

// rescanFlow makes a pass that ignores the planned time of the flow's scan. It reports whether the flow is done:
// either the pass has saved new times by the present clock, or the flow is not running any more. It pokes the
// dispatcher, which does not know of this pass and must read the new time.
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

// replan makes a running flow and its scan due if rescanFlow has asked for that. It clears p.replans for a flow
// that is not running. Otherwise run clears p.replans after the save, which tells rescanFlow that the pass
// succeeded.
func (p *pass) replan() {
	p.replans = p.replans && p.exists() && p.State == Running
	if p.replans {
		p.due = true
		p.Scan.At = min(p.Scan.At, p.now)
	}
}
