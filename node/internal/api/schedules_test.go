package api_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestOneCallRunsMissedTicks(t *testing.T) {
	t.Parallel()
	s, last := newSite(t), time.Now().UTC().Add(-12*time.Hour).Truncate(time.Hour)
	day := func(n int) string { return last.AddDate(0, 0, n).Format(time.RFC3339) }
	report := queue.Schedule{Name: "report", Cron: fmt.Sprintf("0 %d * * *", last.Hour()), Missed: queue.MissedSkip}
	report.Job.Kind, report.Job.Queue = "report", "unserved"
	testkit.Check(t, s.jobs.SetSchedule(t.Context(), report))
	testkit.Check(t, schedulestore.Of(s.jobs).ChangeSchedule(t.Context(), "report", func(r *schedulestore.ScheduleRecord, _ int64) error {
		r.Start = last.AddDate(0, 0, -4).UnixMilli()
		r.From = r.Start
		return nil
	}))
	c := s.start("n1")
	c.until("GET /v1/schedules/report", `"ticks":4`)
	const run = "POST /v1/schedules/report/run-missed"
	c.as("read").do(run, "").want(403)
	c.do(run+"?until=monday", "").want(422, "must be a time")
	some := run + "?tick=" + day(-2) + "&until=" + day(-1)
	if got := c.do(some, "").want(200, `"left":0`).fields("tick"); fmt.Sprint(got) != fmt.Sprint([]string{day(-2), day(-1)}) {
		t.Errorf("it has run the ticks %v", got)
	}
	c.do(some, "").want(200, `"runs":[]`)
	c.do(run, "").want(409, "still running earlier missed ticks")
	c.do("GET /v1/audit", "").want(200, "2 missed ticks from "+day(-2))
}

func TestOneCallPausesAnEntryOnAllHosts(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	for name, q := range map[string]string{"backup.db1": "kelpie.cron.db1", "backup.db2": "kelpie.cron.db2", "backup": "mail"} {
		c.do("PUT /v1/schedules/"+name, `{"cron":"@yearly","kind":"backup","queue":"`+q+`"}`).want(200)
	}
	wantStates := func(want string) {
		t.Helper()
		if got := c.do("GET /v1/schedules", "").fields("state"); fmt.Sprint(got) != want {
			t.Errorf("the states are %v, want %s", got, want)
		}
	}
	c.as("mail").do("POST /v1/schedules/backup/pause?all_hosts=true", "").want(404).without("db1")
	c.do("POST /v1/schedules/backup.db2/pause", "").want(200)
	c.do("POST /v1/schedules/backup/pause?all_hosts=true", "").want(200, `"schedules":["backup.db1","backup.db2"]`)
	wantStates("[active paused paused]")
	c.do("POST /v1/schedules/backup/resume?all_hosts=true", "").want(200)
	wantStates("[active active active]")
	c.do("POST /v1/schedules/backup.db1/pause?all_hosts=true", "").want(404, "no host has the crontab entry backup.db1")
}
