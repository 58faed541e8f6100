package scheduler

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

const hour, day = 60.0, 24 * 60.0 // minutes

// night is a world with the schedule "backup", which fires each day an hour after noon, and a node.
type night struct {
	*world
	node    *jobrun.Session
	running []*jobrun.Claim
}

func newNight(t *testing.T, change func(*queue.Schedule)) *night {
	n := &night{world: newWorld(t)}
	s := queue.Schedule{Name: "backup", Cron: "0 13 * * *", Overlap: queue.OverlapSkip, Expect: queue.ExpectAuto, Job: queue.Request{Kind: "k"}}
	if change != nil {
		change(&s)
	}
	n.set(s)
	var err error
	n.node, err = jobrun.NewSession(n.store.Store, "db1-1")
	n.must(err)
	return n
}

func (n *night) fetch(x jobrun.Fetch) []*jobrun.Claim {
	n.t.Helper()
	got, err := n.node.Fetch(n.t.Context(), queue.DefaultQueue, x)
	n.must(err)
	return got.Claims
}

// start claims the waiting jobs at a minute. Those that have expired end at once.
func (n *night) start(minute float64) {
	n.t.Helper()
	n.at(minute)
	for _, c := range n.fetch(jobrun.Fetch{Want: 10}) {
		if result := c.Expired("db1"); result != nil {
			n.fetch(jobrun.Fetch{Settle: []*jobrun.Result{result}})
		} else {
			n.running = append(n.running, c)
		}
	}
}

// end ends the oldest running job at a minute.
func (n *night) end(minute float64, err error) {
	n.t.Helper()
	n.at(minute)
	if err != nil {
		err = queue.Discard(err)
	}
	n.fetch(jobrun.Fetch{Settle: []*jobrun.Result{n.running[0].Settle("db1", err)}})
	n.running = n.running[1:]
}

func (n *night) problem() Problem {
	n.t.Helper()
	all, err := n.client.Schedules(n.t.Context())
	n.must(err)
	return Of(new(Checker).Problems(all, nil, time.Time{}), all[0])
}

// wantAt checks that the problem at a minute has a text, or that there is none.
func (n *night) wantAt(minute float64, text string) {
	n.t.Helper()
	n.at(minute)
	if got := n.problem().Text(); !strings.Contains(got, text) || text == "" && got != "" {
		n.t.Errorf("at minute %v the problem is %q, want %q", minute, got, text)
	}
}

func TestARunThatIsMissingIsLateAndSaysWhy(t *testing.T) {
	t.Run("the host is down, and the run expires", func(t *testing.T) {
		n := newNight(t, func(s *queue.Schedule) { s.Job.Expires = 2 * time.Hour })
		n.wantAt(hour+59, "")
		n.wantAt(hour+61, "Schedule backup is late: its job is waiting. A run should have completed by 2026-03-01 14:00 UTC.")
		n.start(4 * hour)
		n.wantAt(4*hour, "has expired")
		n.want("advice", n.problem().Advice, "kelpie schedules run backup --tick 2026-03-01T13:00:00Z")
		_, err := queuecontrol.Private.RunSchedule(t.Context(), n.client, "backup", noon.Add(time.Hour), nil)
		n.must(err)
		n.start(5.5 * hour) // its expiry counts from its enqueue
		n.want("its tick", n.running[0].DueAt, noon.Add(time.Hour))
		n.wantAt(5.5*hour, "still running")
		n.end(6*hour, nil)
		n.wantAt(day, "")
	})
	t.Run("the tick is given up", func(t *testing.T) {
		n := newNight(t, func(s *queue.Schedule) { s.Missed = queue.MissedSkip })
		n.at(hour + 0.5)
		n.wantAt(hour+61, "its tick was given up")
	})
	t.Run("the script hangs", func(t *testing.T) {
		for expect, after := range map[time.Duration]float64{queue.ExpectAuto: day, 2 * time.Hour: 2 * hour} {
			n := newNight(t, func(s *queue.Schedule) { s.Expect = expect })
			n.start(hour)
			n.wantAt(hour+after-1, "")
			n.wantAt(hour+after+1, "its job is still running")
		}
	})
	t.Run("it is paused", func(t *testing.T) {
		n := newNight(t, nil)
		n.must(n.client.PauseSchedule(t.Context(), "backup"))
		n.wantAt(hour+59, "")
		n.wantAt(hour+61, "it is paused")
		n.must(n.client.ResumeSchedule(t.Context(), "backup"))
		n.wantAt(hour+62, "")
	})
	t.Run("the run is cancelled", func(t *testing.T) {
		n := newNight(t, nil)
		n.at(hour)
		_, err := n.client.Cancel(t.Context(), queue.DefaultQueue, n.info("backup").Runs[0].JobID)
		n.must(err)
		n.wantAt(hour+61, "its job was cancelled")
	})
}

func TestHealthySchedulesAreNeverLate(t *testing.T) {
	t.Run("a reboot over the tick, and a backup of 5 hours that a deploy interrupts", func(t *testing.T) {
		n := newNight(t, nil)
		n.start(hour + 10)
		n.wantAt(4*hour, "")
		n.fetch(jobrun.Fetch{Settle: []*jobrun.Result{jobrun.Stopped(n.running[0], "db1")}})
		n.running = nil
		n.start(4*hour + 1)
		n.wantAt(6*hour, "")
		n.end(6*hour, nil)
		n.wantAt(day+hour+59, "")
	})
	for _, overlap := range []queue.OverlapPolicy{queue.OverlapSkip, queue.OverlapAllow} {
		t.Run("an hourly job of 90 minutes with "+string(overlap), func(t *testing.T) {
			n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Overlap = "0 * * * *", overlap })
			for minute := hour; minute < 30*hour; minute += 30 {
				if len(n.running) > 0 && minute-n.running[0].DueAt.Sub(noon).Minutes() >= 90 {
					n.end(minute, nil)
				}
				n.start(minute)
				n.wantAt(minute+29, "")
			}
		})
	}
	for _, expect := range []time.Duration{0, queue.ExpectOff} {
		t.Run(fmt.Sprint("a system that sleeps, with expect ", expect), func(t *testing.T) {
			newNight(t, func(s *queue.Schedule) { s.Expect = expect }).wantAt(20*hour, "")
		})
	}
}

func TestExpectReplacesTheRuleOfThreeSkippedTicks(t *testing.T) {
	for expect, text := range map[time.Duration]string{0: "skips its ticks", queue.ExpectOff: "", time.Hour: ""} {
		n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Expect = "* * * * *", expect })
		n.start(1)
		for minute := 2.0; minute < 6; minute++ {
			n.at(minute)
		}
		n.wantAt(6, text)
	}
}

func TestARunForAnOldTickDoesNotLookStuck(t *testing.T) {
	n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Expect = "* * * * *", 0 })
	n.start(1)
	for minute := 2.0; minute < 6; minute++ {
		n.at(minute)
	}
	n.end(5.5, errors.New("failed"))
	_, err := queuecontrol.Private.RunSchedule(t.Context(), n.client, "backup", noon.Add(time.Minute), nil)
	n.must(err)
	n.want("stuck", n.info("backup").Stuck, false)
}

func TestSchedulesOfEachPeriodAreJudgedAlsoAfterAPurge(t *testing.T) {
	for cron, period := range map[string]float64{"@every 1m": 1, "@every 168h": 7 * day, "@every 720h": 30 * day} {
		n := newNight(t, func(s *queue.Schedule) { s.Cron = cron })
		n.start(period)
		n.end(period+0.5, nil)
		_, err := sweepstore.Of(n.store.Store).Trim(t.Context(), queue.DefaultQueue, 5, sweepstore.TrimCursor{})
		n.must(err)
		n.wantAt(2*period-0.1, "")
		ticks := max(2, 62/period)
		for tick := 2.0; tick <= 1+ticks; tick++ {
			n.start(tick * period)
			n.end(tick*period+0.1, errors.New("failed"))
		}
		n.wantAt((1+ticks)*period+0.2, "backup failed on db1")
		n.at((2 + ticks) * period)
		for _, err := range n.client.RemoveAll(t.Context(), queue.DefaultQueue, queue.Dead, queue.Filter{}, false) {
			n.must(err)
		}
		s := n.info("backup")
		n.want(cron+": last success", s.LastSuccess, noon.Add(time.Duration(period)*time.Minute+30*time.Second))
		n.want(cron+": late", s.LateSince, noon.Add(time.Duration(2*period+hour)*time.Minute))
	}
}

func TestARetriedRunCountsAsASuccess(t *testing.T) {
	n := newNight(t, nil)
	n.start(hour)
	id := n.running[0].ID
	n.end(hour+4, errors.New("failed"))
	n.start(day + hour)
	n.end(day+hour+4, errors.New("failed"))
	n.must(n.client.Retry(t.Context(), queue.DefaultQueue, []string{id})[0].Err)
	n.start(day + 3*hour)
	n.end(day+3*hour, nil)
	n.want("late", n.info("backup").LateCause, "")
}

func TestOnlyAScheduleWithExpectQuotesTheErrorAndKeepsItsRuns(t *testing.T) {
	const printed = "exit 1: dumping shop\ntable 118 ok\ntable 119 ok\n\x1b[1mtable 120 ok\x1b[0m\n\ncould not connect to the database\n"
	for expect, want := range map[time.Duration]struct {
		text      string
		retention time.Duration
	}{
		0: {"The last run of schedule backup is dead. It was due at 2026-03-01 13:00 UTC.", 24 * time.Hour},
		time.Hour: {"backup failed on db1. It was due at 2026-03-01 13:00 UTC, and ran for 4 min. " +
			"The error is “exit 1: dumping shop … table 119 ok | table 120 ok | could not connect to the database”.", 21 * 24 * time.Hour},
	} {
		n := newNight(t, func(s *queue.Schedule) { s.Expect = expect })
		n.start(hour)
		job, err := n.client.Job(t.Context(), queue.DefaultQueue, n.running[0].ID)
		n.must(err)
		n.want("job", []any{job.Retention, job.Schedule}, []any{want.retention, "backup"})
		n.end(hour+4, errors.New(printed))
		n.want("problem", n.problem().Text(), want.text)
		n.want("repeats", n.problem().Repeats, expect != 0)
		n.want("stored expect", n.info("backup").Expect, expect)
	}
}

func TestARunForAPastTickObeysOverlap(t *testing.T) {
	n := newNight(t, nil)
	n.start(hour)
	again := func(minute float64) error {
		_, err := queuecontrol.Private.RunSchedule(t.Context(), n.client, "backup", noon.Add(time.Duration(minute)*time.Minute), nil)
		return err
	}
	n.want("beside a running job", errors.Is(again(hour-day), queue.ErrWrongState), true)
	n.end(hour+1, nil)
	n.want("in the future", errors.Is(again(hour+day), queue.ErrBadInput), true)
	n.want("between two ticks", fmt.Sprint(again(30)), "run schedule backup: tick 2026-03-01T12:30:00Z: the schedule has no such tick; the next one is 2026-03-01T13:00:00Z")
	n.must(again(hour - day))
	n.want("a second one", errors.Is(again(hour-day), queue.ErrWrongState), true)
	n.want("listed", n.info("backup").Runs[0].Tick, noon.Add(-23*time.Hour))
}

func TestWithAGroupRetriesAndCopiesWaitForTheRunningJob(t *testing.T) {
	n := newNight(t, func(s *queue.Schedule) { s.Cron, s.Job.Group, s.Job.Order = "* * * * *", "backup", queue.OrderSkipDead })
	var dead []string
	for minute := 1.0; minute <= 3; minute++ {
		n.start(minute)
		dead = append(dead, n.running[0].ID)
		n.end(minute+0.5, errors.New("failed"))
	}
	n.start(4)
	for _, r := range n.client.Retry(t.Context(), queue.DefaultQueue, dead) {
		n.must(r.Err)
	}
	_, err := n.client.Enqueue(t.Context(), n.info("backup").Job) // as a copy does
	n.must(err)
	for i := range 5 {
		minute := 4.1 + float64(i)/10
		n.start(minute)
		n.want("jobs that run", len(n.running), 1)
		n.end(minute, nil)
	}
}

func TestARunLosesItsOutputWhenItLeavesTheList(t *testing.T) {
	n := newNight(t, func(s *queue.Schedule) { s.Cron = "* * * * *" })
	var ids []string
	for minute := 1.0; minute <= 30; minute++ {
		n.start(minute)
		c := n.running[0]
		ids = append(ids, c.ID)
		_, err := n.store.WriteOutput(t.Context(), c.Queue, []store.OutputWrite{{ID: c.ID, Token: c.Token(), Piece: joboutput.Piece{Text: []byte("x")}}})
		n.must(err)
		if minute <= 7 {
			err = errors.New("failed")
		}
		n.end(minute+0.5, err)
	}
	var kept strings.Builder
	for _, id := range ids {
		out, err := n.store.ReadOutput(t.Context(), queue.DefaultQueue, id, store.OutputQuery{})
		n.must(err)
		fmt.Fprint(&kept, len(out.Pieces))
	}
	n.want("runs with output", kept.String(), "0011111000"+strings.Repeat("1", 20))
}
