package dashboard_test

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// setDaily sets a daily schedule without expect that is some days old, and returns its latest tick. That tick was
// 12 hours ago, so that no other tick comes during the test.
func (s *site) setDaily(name string, days int) (last time.Time) {
	last = time.Now().UTC().Add(-12 * time.Hour).Truncate(time.Hour)
	job := queue.Request{Kind: "script", JobOptions: queue.JobOptions{Queue: name, MaxAttempts: 1}}
	check(s.t, s.jobs.SetSchedule(s.t.Context(), queue.Schedule{Name: name, Cron: fmt.Sprintf("0 %d * * *", last.Hour()), Job: job}))
	check(s.t, schedulestore.Of(s.jobs).ChangeSchedule(s.t.Context(), name, func(r *schedulestore.ScheduleRecord, _ int64) error {
		r.Start = last.AddDate(0, 0, -days).UnixMilli()
		r.From = r.Start
		return nil
	}))
	return last
}

func TestMissedTicksAndTheNewestFailureShow(t *testing.T) {
	t.Parallel()
	s, ctx := newSite(t), t.Context()
	s.setDaily("report", 8)

	// The last two runs of backup die, and a repeat of the older one completes.
	last, session := s.setDaily("backup", 2), must(jobrun.NewSession(store.Of(s.jobs), "db1-1"))
	finish := func(err error) {
		c := must(session.Fetch(ctx, "backup", jobrun.Fetch{Want: 1})).Claims[0]
		must(session.Fetch(ctx, "backup", jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("db1", err)}}))
	}
	schedules, before := schedulestore.Of(s.jobs), last.AddDate(0, 0, -1)
	tick := schedulestore.Tick{ScheduleDefinition: must(schedules.Schedule(ctx, "backup")).ScheduleDefinition}
	for i, at := range []time.Time{before, last} {
		tick.After, tick.At, tick.JobID = tick.At, at.UnixMilli(), fmt.Sprint("run", i)
		must(schedules.Fire(ctx, "backup", 1, []schedulestore.Tick{tick}))
		finish(errors.New("disk full"))
	}
	must(queuecontrol.Private.RunSchedule(ctx, s.jobs, "backup", before, nil))
	finish(nil)

	c := s.start("n1")
	c.until("/schedules", "report has missed 7 ticks", "(7 ticks)", "The last run of schedule backup is dead", "script in backup dead")
	c.get("/schedules/report").want(http.StatusOK, "no run 7 ticks missed, up to")
}
