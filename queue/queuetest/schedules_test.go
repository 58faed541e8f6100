package queuetest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/queuetest"
)

func TestSchedulesFollowTheClock(t *testing.T) {
	s := queuetest.New(t)
	if err := s.Client().SetSchedule(t.Context(), queue.Schedule{Name: "s", Cron: "@every 1h", Job: Welcome.Must(Mail{}, queue.JobOptions{Retention: 2 * time.Hour})}); err != nil {
		t.Fatal(err)
	}
	drain := func(want int) {
		t.Helper()
		if got := queuetest.Drain(t, s, queuetest.On(Welcome, new(Mailer).Send)); len(got) != want {
			t.Fatalf("ran %v, want %d jobs", got, want)
		}
	}
	s.Advance(59 * time.Minute)
	drain(0)
	s.Advance(time.Minute)
	drain(1)
	s.Advance(150 * time.Minute)
	drain(2)
	s.Outage(5 * time.Hour)
	drain(1)
	info, err := s.Client().Schedule(t.Context(), "s")
	var states []queue.State
	for _, r := range info.Runs {
		states = append(states, r.State)
	}
	// Only the newest job still exists. The second run had not ended when the third began.
	if got := fmt.Sprintf("%q", states); err != nil || info.MissedTicks != 4 || got != `["completed" "completed" "" "completed"]` {
		t.Errorf("runs %s, %d ticks missed, %v", got, info.MissedTicks, err)
	}
}
