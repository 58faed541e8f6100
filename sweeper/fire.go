package sweeper

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/scheduler"
)

// fire starts the jobs of schedules until ctx ends. Without schedules it makes no calls:
// their version arrives with the registry, which recover reads anyway.
func (t *term) fire(ctx context.Context) {
	s := scheduler.New(t.s.o.Space, t.s.o.Log, &t.s.count.schedules)
	for t.isCurrent(ctx, firing) {
		wait := maxSleep
		if version := t.scheduleVersion.Load(); version != nil && !s.Idle(*version) {
			_ = t.callWithEpoch(ctx, "fire schedules", func(epoch int64) (err error) { // it logs the error
				wait, err = s.Step(ctx, epoch)
				return err
			})
		}
		pause(ctx, wait, t.schedulesChanged)
	}
}

// setScheduleVersion wakes fire if the schedules have changed.
func (t *term) setScheduleVersion(version string) {
	if old := t.scheduleVersion.Swap(&version); old == nil || *old != version {
		notify(t.schedulesChanged)
	}
}

// ScheduleStats is the part of Stats about schedules.
type ScheduleStats struct {
	Fired      int64 // ticks that started a job
	Missed     int64 // missed ticks that were given up
	Skipped    int64 // ticks that were skipped because the previous job had not ended
	LastMissed int64 // when a tick was last given up, in Unix seconds; 0 if never

	Active  int64         // schedules that are not paused; 0 for a candidate
	Overdue time.Duration // age of the oldest due tick that has not fired; 0 for a candidate
}

func scheduleStats(c *scheduler.Counters, sweeping bool) ScheduleStats {
	out := ScheduleStats{Fired: c.Fired.Load(), Missed: c.Missed.Load(), Skipped: c.Skipped.Load(), LastMissed: c.LastMissed.Load()}
	if sweeping {
		out.Active, out.Overdue = c.Active.Load(), time.Duration(c.Overdue.Load())
	}
	return out
}
