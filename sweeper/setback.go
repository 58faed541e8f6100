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

// rescanFlows has all running flows checked after each time that the clock was set back, until ctx ends. A step of
// the clock before this term needs no call, because each term begins with such a check.
func (t *term) rescanFlows(ctx context.Context) {
	for handled := t.s.o.Watch.setBacks.Load(); pause(ctx, maxSleep, nil); {
		if seen := t.s.o.Watch.setBacks.Load(); seen != handled {
			t.flows.Rescan()
			handled = seen
		}
	}
}
