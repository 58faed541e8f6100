package machine

import (
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// A node that crashes at each start, for example because of a wrong setting, may never register in Redis, so
// nothing in Redis shows its trouble. But systemd counts the restarts of its unit. The keeper reads that count, and
// reports a node that keeps crashing with the other facts of its machine.

// calmAfter is how long a node that kept crashing must run before its trouble ends.
const calmAfter = 2 * time.Minute

// watchNodeUnit asks systemd about the machine's own node every 3 seconds.
func (k *keeper) watchNodeUnit(ctx context.Context) {
	const every = 3 * time.Second
	var history restartHistory
	for sleep(ctx, every) {
		unit := history.add(unitProperties(ctx, "kelpie", "ActiveState,NRestarts"), uptime())
		k.locked(func() { k.nodeUnit = unit })
	}
}

// restartHistory turns systemd's count of the restarts of a unit into the times of its recent restarts.
type restartHistory struct {
	isKnown bool
	count   int64
	times   []time.Duration
}

// add notes the present properties of the unit, and returns its state.
func (h *restartHistory) add(unit fields, now time.Duration) (state health.NodeUnit) {
	if unit["NRestarts"] != "" {
		count := unit.number("NRestarts")
		if count < h.count || unit["ActiveState"] == "inactive" { // an operator has restarted or stopped the unit
			h.times = nil
		} else if h.isKnown {
			h.times = append(h.times, slices.Repeat([]time.Duration{now}, int(count-h.count))...)
		}
		h.isKnown, h.count = true, count
	}
	h.times = slices.DeleteFunc(h.times, func(at time.Duration) bool { return now-at > health.CrashWindow })
	if n := len(h.times); n >= health.ManyCrashes && now-h.times[n-1] < calmAfter {
		state.Restarts = n
	}
	state.HasFailed = unit["ActiveState"] == "failed"
	return state
}
