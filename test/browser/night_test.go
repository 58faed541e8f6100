package browser

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// addRuns sets a nightly schedule, and runs it once with each handler.
func (s *shop) addRuns(t *testing.T, name string, expect time.Duration, handlers ...jobrun.Handler) {
	ctx, session := t.Context(), must(jobrun.NewSession(s.store, "db1-"+strings.ReplaceAll(name, "-", "")))
	last := time.Now().UTC().Add(-8 * time.Hour).Truncate(time.Hour)
	job := queue.Request{Kind: "script", JobOptions: queue.JobOptions{Queue: "night", MaxAttempts: 1}}
	check(t, s.jobs.SetSchedule(ctx, queue.Schedule{Name: name, Cron: fmt.Sprintf("0 %d * * *", last.Hour()), Overlap: queue.OverlapSkip, Expect: expect, Job: job}))
	for i, h := range handlers {
		must(queuecontrol.Private.RunSchedule(ctx, s.jobs, name, last.AddDate(0, 0, i+1-len(handlers)), nil))
		c := must(session.Fetch(ctx, "night", jobrun.Fetch{Want: 1})).Claims[0]
		c.Run(ctx, h, func(err error) {
			must(session.Fetch(ctx, "night", jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("db1", err)}}))
		})
	}
}

func script(err error) jobrun.Handler {
	return func(_ context.Context, c *jobrun.Claim) error {
		fmt.Fprintln(c.Output(), "warning: table orders is locked\n"+hostile)
		for n := range 200 {
			fmt.Fprintf(c.Output(), "table %d ok\n", n)
		}
		return err
	}
}

// addLine gives a line to some hosts, and runs it on each for a week. The last run on sick fails.
func (s *shop) addLine(t *testing.T, kind string, hour int, sick string, hosts ...string) {
	ctx := t.Context()
	last := time.Now().UTC().Add(-time.Duration(hour) * time.Hour).Truncate(24 * time.Hour).Add(time.Duration(hour) * time.Hour)
	for _, host := range hosts {
		session, name := must(jobrun.NewSession(s.store, host+"-"+fmt.Sprint(hour))), kind+"."+host
		job := queue.Request{Kind: kind, JobOptions: queue.JobOptions{Queue: "kelpie.cron." + host, MaxAttempts: 1}}
		check(t, s.jobs.SetSchedule(ctx, queue.Schedule{Name: name, Cron: fmt.Sprintf("0 %d * * *", hour), Expect: queue.ExpectAuto, Job: job}))
		for day := -6; day <= 0; day++ {
			var err error
			if host == sick && day == 0 {
				err = errors.New("exit 1: dumping shop\npg_dump: error: could not connect to the database")
			}
			must(queuecontrol.Private.RunSchedule(ctx, s.jobs, name, last.AddDate(0, 0, day), nil))
			c := must(session.Fetch(ctx, job.Queue, jobrun.Fetch{Want: 1})).Claims[0]
			must(session.Fetch(ctx, job.Queue, jobrun.Fetch{Settle: []*jobrun.Result{c.Settle(host, err)}}))
		}
	}
}

func TestALineOnSeveralHosts(t *testing.T) {
	b := start(t, atRoot, false)
	b.addLine(t, "backup", 1, "db2", "db1", "db2", "db3")
	b.addLine(t, "clean-tmp", 4, "", "db1", "db2", "db3", "web1", "web2")
	b.addLine(t, "close-day", 2, "", "web1")
	b.run("lines", func(b browser) {
		b.open("/schedules")
		b.see("1 of 6 needs you", "backup failed on db2", "On 5 hosts")
		b.click("summary", "On 3 hosts")
		b.see("db3")
		b.inspect("lines")
	})
}

func TestLastNight(t *testing.T) {
	b := start(t, atRoot, false)
	good, bad := script(nil), script(errors.New("exit 1: dumping shop\ntable 118 ok\ntable 119 ok\ntable 120 ok\ncould not connect to the database"))
	for n := range 25 { // the shop has three more
		b.addRuns(t, fmt.Sprint("cleanup-", n), queue.ExpectAuto, good, good, good)
	}
	var nights []jobrun.Handler
	for n := range 20 {
		nights = append(nights, []jobrun.Handler{good, good, good, good, bad}[n%5])
	}
	b.addRuns(t, "shop-backup", queue.ExpectAuto, nights...)
	b.addRuns(t, "tax-export", queue.ExpectAuto, good, bad)
	job := queue.Request{Kind: "script", JobOptions: queue.JobOptions{Queue: "db2"}}
	check(t, b.jobs.SetSchedule(t.Context(), queue.Schedule{Name: "vacuum", Cron: "@every 2s", Overlap: queue.OverlapSkip, Expect: time.Second, Job: job}))

	b.run("schedules", func(b browser) {
		b.open("/schedules")
		b.see("3 of 31 need you", "shop-backup failed on db1", "vacuum is late")
		b.resize(390, 844)
		b.until(`[...document.querySelectorAll(".cause a")].every(e => e.getBoundingClientRect().bottom < innerHeight)`)
		b.inspect("night")
	})
	b.run("output", func(b browser) {
		b.click(".cause a", "shop-backup failed")
		b.see("warning: table orders is locked", "<script>window.hacked", "Run again")
		b.until(`!window.hacked`)
		b.inspect("night-run")
	})
	b.run("live", func(b browser) {
		b.addRuns(b.t, "report", 0, func(_ context.Context, c *jobrun.Claim) error {
			b.open("/queues/night/jobs/" + c.ID)
			for _, line := range []string{"first line", "second line"} {
				fmt.Fprintln(c.Output(), line)
				b.see(line)
			}
			return nil
		})
	})
}
