package scheduler

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

var errDiskFull = errors.New("disk full")

func (n *night) purge(state queue.State) {
	for _, err := range n.client.Purge(n.t.Context(), queue.DefaultQueue, state) {
		n.must(err)
	}
}

func (n *night) record() {
	all, err := n.client.Schedules(n.t.Context())
	n.must(err)
	n.must(RecordRuns(n.t.Context(), n.store.Store, all))
}

func (n *night) repeat(minute float64) error {
	_, err := queuecontrol.Private.RunSchedule(n.t.Context(), n.client, "backup", noon.Add(time.Duration(minute)*time.Minute), nil)
	return err
}

func TestOnlyACompletedRunIsASuccess(t *testing.T) {
	for name, lose := range map[string]func(*night){
		"a dead run is purged":             func(n *night) { n.start(hour); n.end(hour+1, errDiskFull); n.purge(queue.Dead) },
		"a recorded dead run is purged":    func(n *night) { n.start(hour); n.end(hour+1, errDiskFull); n.record(); n.purge(queue.Dead) },
		"a run is purged before it starts": func(n *night) { n.at(hour + 1); n.purge(queue.Waiting) },
	} {
		n := newNight(t, nil)
		lose(n)
		n.wantAt(hour+2, "Its job was deleted, and was not seen to complete")
		n.record()
		n.wantAt(day, "backup failed")
		if !n.info("backup").LastSuccess.IsZero() || strings.Contains(n.problem().Advice, "--tick") {
			t.Errorf("%s: the last success is %v, and the advice is %s", name, n.info("backup").LastSuccess, n.problem().Advice)
		}
		n.start(day + hour)
		n.end(day+hour+1, nil)
		n.wantAt(day+hour+2, "")
	}
}

func TestARecordedSuccessOutlastsItsJob(t *testing.T) {
	n := newNight(t, nil)
	n.start(hour)
	n.end(hour+1, nil)
	n.record()
	n.purge(queue.Completed)
	n.wantAt(day, "")
}

func TestAFailureStaysForAnHourUnlessAPersonMakesUpForIt(t *testing.T) {
	for name, tt := range map[string]struct {
		act  func(*night)
		want string
	}{
		"the next tick succeeds": {func(n *night) { n.at(20) }, "Another run has completed since then"},
		"a repeat succeeds":      {func(n *night) { n.must(n.repeat(10)) }, ""},
		"a run by hand succeeds": {func(n *night) { _, err := n.client.RunSchedule(n.t.Context(), "backup"); n.must(err) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNight(t, func(s *queue.Schedule) { s.Cron = "10,20 12 * * *" })
			n.start(10)
			n.end(11, errDiskFull)
			n.record()
			n.at(12)
			tt.act(n)
			n.start(20)
			n.end(20.5, nil)
			n.wantAt(21, tt.want)
			n.wantAt(70, tt.want)
			n.wantAt(72, "")
		})
	}
}

func TestARepeatStandsOnlyForItsOwnTick(t *testing.T) {
	t.Run("it makes the schedule skip today's tick", func(t *testing.T) {
		n := newNight(t, func(s *queue.Schedule) { s.Expect = 10 * time.Minute })
		n.start(hour)
		n.end(hour+1, errDiskFull)
		n.at(day + hour - 1)
		n.must(n.repeat(hour))
		n.start(day + hour - 1)
		n.end(day+hour+1, nil)
		n.wantAt(day+hour+11, "is late")
		n.want("advice", n.problem().Advice, "kelpie schedules run backup")
	})
	t.Run("it replaces no run", func(t *testing.T) {
		n := newNight(t, func(s *queue.Schedule) { s.Overlap = queue.OverlapReplace })
		n.start(day + hour)
		if err := n.repeat(hour); !errors.Is(err, queue.ErrWrongState) || n.info("backup").Runs[0].State != queue.Active {
			t.Errorf("error %v, runs %v", err, n.info("backup").Runs)
		}
	})
	t.Run("it does not end the failure of today", func(t *testing.T) {
		n := newNight(t, nil)
		n.start(hour)
		n.end(hour+1, errDiskFull)
		n.start(day + hour)
		n.end(day+hour+1, errDiskFull)
		n.must(n.repeat(hour))
		n.start(day + hour + 2)
		n.end(day+hour+3, nil)
		n.wantAt(day+5*hour, "It was due at 2026-03-02 13:00 UTC")
	})
}

func TestEachRunHasItsOwnDeadline(t *testing.T) {
	t.Run("later runs succeed", func(t *testing.T) {
		n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Overlap, s.Expect = "* * * * *", queue.OverlapAllow, 30*time.Minute })
		n.start(1)
		n.running = nil // it hangs
		for minute := 2.0; minute <= 30; minute++ {
			n.start(minute)
			n.end(minute, nil)
		}
		n.wantAt(30.5, "")
		n.wantAt(31.5, "its job is still running")
	})
	t.Run("it blocks ticks, and is then cancelled", func(t *testing.T) {
		n := newNight(t, func(s *queue.Schedule) { s.Cron = "*/10 * * * *" })
		n.start(10)
		for minute := 20.0; minute < 80; minute += 10 {
			n.wantAt(minute, "")
		}
		n.wantAt(81, "its job is still running")
		_, err := n.client.Cancel(t.Context(), queue.DefaultQueue, n.running[0].ID)
		n.must(err)
		n.end(82, errDiskFull)
		n.wantAt(83, "its job was cancelled")
	})
}

func TestAScheduleGoesOnAfterAJumpOfTheClock(t *testing.T) {
	for name, tt := range map[string]struct {
		expect time.Duration
		ticks  float64 // that fire while the clock is ahead
		want   int     // further jobs in the ten minutes after the clock has returned
	}{
		"it leaves out the tick that has fired":   {queue.ExpectAuto, 1, 9},
		"it waits if its list may lack a tick":    {queue.ExpectAuto, schedulestore.ListedRuns + 1, 0},
		"a schedule without expect does the same": {0, 1, 9},
	} {
		n := newNight(t, func(s *queue.Schedule) {
			s.Cron, s.Overlap, s.Expect, s.Missed = "* * * * *", queue.OverlapAllow, tt.expect, queue.MissedSkip
		})
		for minute := 5.0; minute < 5+tt.ticks; minute++ {
			n.at(minute)
		}
		before := len(n.waiting())
		for minute := 0.5; minute <= 10; minute += 0.5 {
			n.at(minute)
		}
		n.want(name, len(n.waiting())-before, tt.want)
	}
}

func TestTicksWithoutARunMakeAGap(t *testing.T) {
	for outage, isMissed := range map[float64]bool{30: false, 90: true} {
		n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Overlap, s.Expect = "*/10 * * * *", queue.OverlapAllow, time.Hour })
		n.start(outage + 5)
		n.end(outage+6, nil)
		s := n.info("backup")
		if len(s.Gaps) != 1 || s.Gaps[0].Ticks != int(outage/10)-1 || (queuecontrol.Private.Watch(&s).Missed.Ticks > 0) != isMissed {
			t.Fatalf("after %v minutes: the gaps are %v, and %v is reported", outage, s.Gaps, queuecontrol.Private.Watch(&s).Missed)
		}
		n.must(n.repeat(10))
		n.want("the gap after a repeat begins at", n.info("backup").Gaps[0].First, noon.Add(20*time.Minute))
	}
}

func TestTheMetricsWaitForTheReportOfAHost(t *testing.T) {
	var s queue.ScheduleInfo
	s.Name, s.Job.Kind, s.Job.Queue = "a.db1", "a", "kelpie.cron.db1"
	queuecontrol.Private.Watch(&s).Missed.Ticks, queuecontrol.Private.Watch(&s).MissedAt, queuecontrol.Private.Watch(&s).WaitingSince = 4, noon, noon
	var c Checker
	for _, tt := range []struct {
		after           time.Duration
		hasAgent        bool
		problems        int
		countsAsMissing bool
	}{
		{4 * time.Minute, false, 0, false},
		{6 * time.Minute, false, 1, false},
		{7 * time.Minute, true, 0, false},
		{7*time.Minute + lateness.ForReports, true, 1, true},
	} {
		c.nodes = []nodestore.NodeInfo{{Heartbeat: noon.Add(tt.after)}}
		if tt.hasAgent {
			c.nodes[0].Pulled = map[string][]string{s.Job.Queue: {"a"}}
		}
		if problems, missedAt := c.Losses([]queue.ScheduleInfo{s}, nil); problems != tt.problems || missedAt.IsZero() == tt.countsAsMissing {
			t.Errorf("after %v: %d problems, missed at %v", tt.after, problems, missedAt)
		}
	}
}
