package queue

import (
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// If a host that is cut off seemed to owe no run for a moment, its ticks would be reported as missed.
func TestAHostOwesARunAlsoWhileTheSweeperReplacesIt(t *testing.T) {
	t.Parallel()
	first := time.Unix(60, 0)
	replaced := func(at time.Time) schedulestore.ListedRun {
		return schedulestore.ListedRun{ScheduleRun: ScheduleRun{State: Cancelled}, Origin: schedulestore.OriginReplaced, Enqueued: at}
	}
	runs := []schedulestore.ListedRun{replaced(first.Add(time.Minute)), replaced(first), {ScheduleRun: ScheduleRun{State: Completed}}}
	if since := waitingSince(runs); !since.Equal(first) {
		t.Errorf("it owes a run since %v", since)
	}
}
