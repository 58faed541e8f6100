package jobs

import (
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

func TestGapsAreListedBetweenTheRuns(t *testing.T) {
	at := func(hour int) time.Time { return time.Date(2026, 3, 1, hour, 0, 0, 0, time.UTC) }
	var s queue.ScheduleInfo
	s.Job.Priority = new(0)
	s.Runs = []queue.ScheduleRun{
		{Tick: at(6), JobID: "c", State: queue.Cancelled, Expired: true},
		{Tick: at(4), JobID: "b", State: queue.Completed},
		{Tick: at(0), JobID: "a", State: queue.Completed},
	}
	s.Gaps = []queue.ScheduleGap{{First: at(1), Last: at(3), Ticks: 3}, {First: at(6), Last: at(6), Ticks: 1}, {First: at(8), Last: at(8), Ticks: 1}}
	const want = `
runs          2026-03-01T08:00:00Z  no run
              2026-03-01T06:00:00Z  c  expired
              2026-03-01T04:00:00Z  b  completed
              2026-03-01T01:00:00Z  no run for 3 ticks, up to 2026-03-01T03:00:00Z
              2026-03-01T00:00:00Z  a  completed`
	if got := scheduleText(s, ""); !strings.HasSuffix(got, want) {
		t.Errorf("got:\n%s\nwant at its end:%s", got, want)
	}
}
