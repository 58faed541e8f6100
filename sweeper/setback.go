package sweeper

import (
	"context"
	"time"
)

// The sweeper stores in Redis when it must next check each flow, by Redis's clock. That clock can jump back, for
// example in a failover to a machine whose clock is an hour behind. The planned checks would then be an hour late.
// So Watch notices such a jump in the replies to this node's heartbeats, and the sweeper then checks all running
// flows.

// leastSetBack is the smallest backward jump of Redis's clock that matters to flows.
const leastSetBack = 2 * time.Second

// seeClock counts a jump if Redis's clock was set back since the last reply. It also compares across a gap in the
// replies, as a failover causes one. The caller holds w.mu.
func (w *Watch) seeClock(r reply) {
	if w.newest.at != 0 && r.at < w.newest.earliest(r.sent)-leastSetBack.Milliseconds() {
		w.setBacks.Add(1)
	}
	w.newest = r
}

// rescanFlows has all running flows checked after each backward jump of Redis's clock, until ctx ends. It ignores
// the jumps before this term, because each term begins with such a check.
func (t *term) rescanFlows(ctx context.Context) {
	for handled := t.s.o.Watch.setBacks.Load(); pause(ctx, maxSleep, nil); {
		if seen := t.s.o.Watch.setBacks.Load(); seen != handled {
			t.flows.Rescan()
			handled = seen
		}
	}
}
