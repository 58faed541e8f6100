package scheduler

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// plainNight is a night whose schedule has the default options.
func plainNight(t *testing.T, cron string, missed queue.MissedPolicy) *night {
	return newNight(t, func(s *queue.Schedule) { s.Cron, s.Missed, s.Overlap, s.Expect = cron, missed, "", 0 })
}

// complete fires the ticks that are due at a minute, and completes their runs.
func (n *night) complete(minute float64) {
	n.t.Helper()
	n.start(minute)
	for len(n.running) > 0 {
		n.end(minute, nil)
	}
}

// listed returns the schedule as the overview reads it.
func (n *night) listed() queue.ScheduleInfo {
	return testkit.Must(n.client.Schedules(n.t.Context()))[0]
}

// gaps lists the gaps in minutes after noon.
func (n *night) gaps() (all []string) {
	for _, gap := range n.info("backup").Gaps {
		all = append(all, fmt.Sprint(gap.First.Sub(noon).Minutes(), "-", gap.Last.Sub(noon).Minutes()))
	}
	return all
}

func TestAGapStaysForAsLongAsTheRunsAroundIt(t *testing.T) {
	for _, expect := range []time.Duration{0, queue.ExpectAuto} {
		n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Expect = "@hourly", expect })
		n.complete(hour)
		n.complete(5.5 * hour)
		n.want("reported ticks", queuecontrol.Private.Watch(new(n.listed())).Missed.Ticks, 3)
		for tick := 6.0; tick <= 23; tick++ {
			n.complete(tick * hour)
		}
		n.want("gaps while the run before is listed", n.gaps(), "[120-240]")
		n.want("gaps in a list of schedules", len(n.listed().Gaps), 1)
		n.want("reported ticks on the next day", queuecontrol.Private.Watch(new(n.listed())).Missed.Ticks, 0)
		n.complete(24 * hour)
		n.want("gaps afterwards", n.gaps(), "[]")
	}
}

func TestWhichGapsAreReportedWithoutExpect(t *testing.T) {
	for name, tt := range map[string]struct {
		cron   string
		missed queue.MissedPolicy
		steps  []float64 // the sweeper runs only at these minutes
		gaps   string
		ticks  int // that are reported
	}{
		"seven of eight daily ticks":        {"0 13 * * *", "", []float64{7*day + 2*hour}, "[60-8700]", 7},
		"an outage of ten minutes":          {"* * * * *", "", []float64{1, 11.5}, "[2-10]", 9},
		"a daily tick is caught up":         {"0 13 * * *", "", []float64{9 * hour}, "[]", 0},
		"all ticks are caught up":           {"* * * * *", queue.MissedAll, []float64{11.5}, "[]", 0},
		"two reboots":                       {"* * * * *", "", []float64{4.5, 5, 9.5}, "[1-3 6-8]", 0},
		"skip, and a reboot over the tick":  {"0 13 * * *", queue.MissedSkip, []float64{hour + 3}, "[60-60]", 0},
		"skip, and a gap of half an hour":   {"* * * * *", queue.MissedSkip, []float64{30.5}, "[1-30]", 0},
		"skip, and a gap of a day":          {"0 13 * * *", queue.MissedSkip, []float64{hour + 30}, "[60-60]", 1},
		"more ticks than all catches up on": {"* * * * *", queue.MissedAll, []float64{120.5}, "[1-20]", 20},
	} {
		t.Run(name, func(t *testing.T) {
			n := plainNight(t, tt.cron, tt.missed)
			for _, minute := range tt.steps {
				n.at(minute)
			}
			n.want("gaps", n.gaps(), tt.gaps)
			n.want("reported ticks", queuecontrol.Private.Watch(new(n.listed())).Missed.Ticks, tt.ticks)
		})
	}
}

func TestAPauseMakesNoGapAndErasesNone(t *testing.T) {
	n := plainNight(t, "@hourly", "")
	pause := func(from, to float64) {
		n.at(from)
		n.must(n.client.PauseSchedule(t.Context(), "backup"))
		n.at(to)
		n.must(n.client.ResumeSchedule(t.Context(), "backup"))
	}
	n.complete(hour)
	pause(1.5*hour, 4.5*hour)
	n.complete(7.5 * hour)
	pause(7.6*hour, 7.7*hour)
	n.want("gaps", n.gaps(), "[300-360]")
	n.want("reported ticks", queuecontrol.Private.Watch(new(n.listed())).Missed.Ticks, 0)
}

func TestTheAdviceForAGapEndsItsProblem(t *testing.T) {
	for _, expect := range []time.Duration{0, queue.ExpectAuto} {
		n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Expect = "@hourly", expect })
		n.complete(4.5 * hour)
		n.want("advice", Missed("backup", queuecontrol.Private.Watch(new(n.listed())).Missed).Advice,
			"to run them in order: kelpie schedules run backup --tick 2026-03-01T13:00:00Z --missed")
		n.must(n.repeat(hour))
		n.complete(4.6 * hour)
		n.want("reported ticks after a repeat", queuecontrol.Private.Watch(new(n.listed())).Missed.Ticks, 2)
		testkit.Must(n.client.RunSchedule(t.Context(), "backup"))
		n.complete(4.7 * hour)
		n.want("reported ticks after a run by hand", queuecontrol.Private.Watch(new(n.listed())).Missed.Ticks, 2)
		n.wantRuns(2, 0)
		n.want("reported ticks after the advice", queuecontrol.Private.Watch(new(n.listed())).Missed.Ticks, 0)
	}
}

func TestARepeatOfAnOlderTickHidesNoFailure(t *testing.T) {
	for _, expect := range []time.Duration{0, queue.ExpectAuto} {
		n := newNight(t, func(s *queue.Schedule) { s.Expect = expect })
		for days := range 3 {
			n.start(float64(days)*day + hour)
			n.end(float64(days)*day+hour+1, errDiskFull)
		}
		now := 2*day + 2*hour
		for days := range 2 {
			n.must(n.repeat(float64(days)*day + hour))
			n.complete(now)
			n.wantAt(now, "It was due at 2026-03-03 13:00 UTC")
			last := n.listed().Runs[0]
			n.want("last run", []any{last.Tick.Day(), last.State}, []any{3, queue.Dead})
		}
		n.must(n.repeat(2*day + hour))
		n.complete(now)
		n.wantAt(now, "")
	}
}

// wrongClock sets the clock 8 hours ahead for some ticks of a schedule that ticks each minute, and then back.
func wrongClock(t *testing.T, ticks float64) *night {
	n := plainNight(t, "* * * * *", "")
	n.complete(1)
	for tick := range int(ticks) {
		n.complete(8*hour + float64(tick))
	}
	n.wantAt(1.5, map[bool]string{true: "waits, because the clock of Redis was set back"}[ticks >= schedulestore.ListedRuns])
	return n
}

func TestAScheduleGoesOnAfterAWrongClockAndRepeatsNoTick(t *testing.T) {
	n := wrongClock(t, 3)
	for minute := 2.0; minute < 27; minute++ { // enough to fill the list of runs
		n.start(minute)
		n.want("jobs", len(n.running), 1)
		n.end(minute, nil)
	}
	n.want("reported ticks", queuecontrol.Private.Watch(new(n.listed())).Missed.Ticks, 0)
	n.start(27)
	n.end(27, errors.New("failed"))
	n.wantAt(27, "It was due at 2026-03-01 12:27 UTC")
	for minute := 8*hour - 2; minute <= 8*hour+3; minute++ {
		n.at(minute)
	}
	n.want("jobs when the time of the wrong clock has come", n.waiting(), "[477 478 483]")
}

func TestAScheduleThatWaitsForTheClockIsStartedByItsAdvice(t *testing.T) {
	n := wrongClock(t, 25)
	n.wantAt(2, "Schedule backup waits")
	n.want("jobs", n.waiting(), "[]")
	n.want("advice", strings.HasSuffix(n.problem().Advice, ": kelpie schedules run backup"), true)
	testkit.Must(n.client.RunSchedule(t.Context(), "backup"))
	n.refreshed = n.refreshed.Add(-refreshEvery)
	n.wantAt(2.2, "")
	n.at(3)
	n.want("jobs", n.waiting(), "[2 3]")
}

func TestWhichErrorsHaveTheSameCause(t *testing.T) {
	for _, tt := range []struct {
		a, b   string
		isSame bool
	}{
		{"exit 1: password authentication failed", "exit 1: server version mismatch", false},
		{"exit 1", "exit 2", false},
		{"the receiver answered with status 500", "the receiver answered with status 401", false},
		{"exit 1: 01:00:03 pid 4711: /tmp/a8f3 is full", "exit 1: 02:00:04 pid 815: /tmp/77bc is full", true},
	} {
		if isSame := causeOf(tt.a) == causeOf(tt.b); isSame != tt.isSame {
			t.Errorf("%q and %q have the same cause: %v", tt.a, tt.b, isSame)
		}
	}
}
