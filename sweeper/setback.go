package sweeper

import (
	"context"
	"time"
)

// leastSetBack is the smallest step of Redis's clock that matters to flows.
const leastSetBack = 2 * time.Second

// seeClock counts it if the clock of Redis was set back since the last reply, also over a gap.
// The caller holds w.mu.
func (w *Watch) seeClock(r reply) {
	if w.newest.at != 0 && r.at < w.newest.earliest(r.sent)-leastSetBack.Milliseconds() {
		w.setBacks.Add(1)
	}
	w.newest = r
}

// rescanFlows has all running flows scanned after each time that the clock was set back, until
// ctx ends. A failover does that between two terms, so the Sweeper remembers what is done.
func (t *term) rescanFlows(ctx context.Context) {
	for pause(ctx, maxSleep, nil) {
		seen := t.s.o.Watch.setBacks.Load()
		if seen == t.s.rescanned.Load() {
			continue
		}
		t.flows.Rescan(ctx)
		if ctx.Err() == nil {
			t.s.rescanned.Store(seen)
		}
	}
}
