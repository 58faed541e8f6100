package scheduler

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func (n *night) runMissed(within TickRange) (CatchUp, error) {
	return RunMissed(n.t.Context(), n.client, "backup", within)
}

// wantRuns runs all missed ticks, and checks the number of new jobs and of the ticks that are left.
func (n *night) wantRuns(runs, left int) {
	n.t.Helper()
	done, err := n.runMissed(TickRange{})
	n.must(err)
	n.want("new jobs and ticks that are left", []int{len(done.Runs), done.Left}, []int{runs, left})
}

// runOneByOne ends all jobs with err, and returns their ticks in minutes. Only one job may be able to start at a time.
func (n *night) runOneByOne(minute float64, err error) (ticks []float64) {
	n.t.Helper()
	for n.start(minute); len(n.running) > 0; n.start(minute) {
		n.want("running jobs", len(n.running), 1)
		ticks = append(ticks, n.running[0].DueAt.Sub(noon).Minutes())
		n.end(minute, err)
	}
	return ticks
}

// forEachPolicy runs a test on an hourly schedule that has missed the minutes 60, 120 and 180. It is minute 270.
func forEachPolicy(t *testing.T, test func(*night, queue.OverlapPolicy)) {
	for _, expect := range []time.Duration{0, queue.ExpectAuto} {
		for _, overlap := range []queue.OverlapPolicy{queue.OverlapAllow, queue.OverlapSkip, queue.OverlapReplace} {
			t.Run(fmt.Sprint(overlap, " with expect ", expect != 0), func(t *testing.T) {
				n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Expect, s.Overlap = "@hourly", expect, overlap })
				n.complete(270)
				test(n, overlap)
			})
		}
	}
}

func TestMissedTicksRunOnceAndInOrder(t *testing.T) {
	forEachPolicy(t, func(n *night, _ queue.OverlapPolicy) {
		late := testkit.Must(PlanMissed(n.t.Context(), n.client, "backup", TickRange{}))
		n.wantRuns(3, 0)
		n.wantRuns(0, 0)
		n.want("ticks, although each run dies", n.runOneByOne(271, errDiskFull), "[60 120 180]")
		n.wantRuns(0, 0)
		testkit.Must(late.fire(n.t.Context(), n.client))
		n.want("jobs of a second operator who has read the gap at the same time", n.waiting(), "[]")
		n.want("gaps", n.gaps(), "[]")
	})
}

func TestARangeOfMissedTicksLeavesTheOthers(t *testing.T) {
	forEachPolicy(t, func(n *night, _ queue.OverlapPolicy) {
		tick := noon.Add(2 * time.Hour)
		testkit.Must(n.runMissed(TickRange{tick, tick}))
		n.want("ticks", n.runOneByOne(271, nil), "[120]")
		n.want("gaps", n.gaps(), "[60-60 180-180]")
		n.wantRuns(2, 0)
		n.want("ticks of both gaps", n.runOneByOne(272, nil), "[60 180]")
	})
}

func TestMissedTicksKeepToTheOverlapPolicy(t *testing.T) {
	forEachPolicy(t, func(n *night, overlap queue.OverlapPolicy) {
		n.start(300)
		_, err := n.runMissed(TickRange{})
		n.want("refused beside a run", errors.Is(err, queue.ErrWrongState), overlap != queue.OverlapAllow)
		if overlap == queue.OverlapAllow {
			return
		}
		n.end(301, nil)
		n.wantRuns(3, 0)
		n.start(302)
		n.want("ticks, while the next tick comes", n.runOneByOne(360, nil), "[60 120 180]")
		n.want("the tick that had to give way", n.gaps(), "[360-360]")
	})
}

func TestAVeryLongGapIsRunInParts(t *testing.T) {
	for _, expect := range []time.Duration{0, queue.ExpectAuto} {
		n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Expect, s.Overlap = "* * * * *", expect, queue.OverlapAllow })
		n.complete(3.5)
		n.start(134.5)
		n.end(134.5, errDiskFull)
		done := testkit.Must(n.runMissed(TickRange{First: noon.Add(4 * time.Minute)}))
		n.want("new jobs and ticks that are left", []int{len(done.Runs), done.Left}, "[100 30]")
		n.want("gaps", n.gaps(), "[1-2 104-133]")
		_, err := n.runMissed(TickRange{})
		n.want("refused while the first part runs", errors.Is(err, queue.ErrWrongState), true)
		n.want("jobs", len(n.runOneByOne(134.6, nil)), 100)
		n.wantAt(134.7, "It was due at 2026-03-01 14:14 UTC")
		n.wantRuns(32, 0)
	}
}

func TestARunByHandClearsNoMissedTick(t *testing.T) {
	for _, expect := range []time.Duration{0, queue.ExpectAuto} {
		n := newNight(t, func(s *queue.Schedule) { s.Missed, s.Expect = queue.MissedSkip, expect })
		n.at(2 * hour)
		n.at(8 * hour)
		testkit.Must(n.client.RunSchedule(t.Context(), "backup"))
		n.complete(8 * hour)
		n.at(20 * hour)
		n.want("reported ticks", queuecontrol.Private.Watch(new(n.listed())).Missed.Ticks, 1)
		n.complete(day + hour)
		n.want("reported ticks after the next tick has run", queuecontrol.Private.Watch(new(n.listed())).Missed.Ticks, 0)
	}
}

func TestTheMissedTicksOfAnAbsentHostWait(t *testing.T) {
	n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Job.Queue = "@hourly", "kelpie.cron.db1" })
	n.at(270)
	_, err := n.runMissed(TickRange{})
	n.want("error", err, "the agent of db1 is away, and may have run these ticks by itself; try again when it is back")
}
