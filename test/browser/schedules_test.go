package browser

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/chromedp"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// missDays sets a daily schedule that has missed its last ticks, and returns the latest of them.
func (b browser) missDays(name string, days int, overlap queue.OverlapPolicy) (last time.Time) {
	last = time.Now().UTC().Add(-8 * time.Hour).Truncate(time.Hour)
	job := queue.Request{Kind: "mail.send", JobOptions: queue.JobOptions{Queue: "mail"}}
	s := queue.Schedule{Name: name, Cron: fmt.Sprintf("0 %d * * *", last.Hour()), Missed: queue.MissedSkip, Overlap: overlap, Job: job}
	check(b.t, schedulestore.Of(b.store).ChangeSchedule(b.t.Context(), name, func(r *schedulestore.ScheduleRecord, _ int64) error {
		r.Define(must(queuecontrol.Private.Definition(s)), "", "", last.AddDate(0, 0, -days).UnixMilli())
		return nil
	}))
	return last
}

func (b browser) runsOf(name string) []queue.ScheduleRun {
	return must(b.jobs.Schedule(b.t.Context(), name)).Runs
}

// awaitCompleted waits until a schedule has exactly n runs, all of them completed.
func (b browser) awaitCompleted(name string, n int) {
	b.t.Helper()
	b.inRedis(fmt.Sprint(name, " has ", n, " completed runs"), func() bool {
		runs := b.runsOf(name)
		return len(runs) == n && !slices.ContainsFunc(runs, func(r queue.ScheduleRun) bool { return r.State != queue.Completed })
	})
}

// confirmTwice sends the form of the open question twice. It does not use the button, which the page's script
// disables, so that both requests reach the node.
func (b browser) confirmTwice(question string, apart time.Duration) {
	b.t.Helper()
	b.see(question)
	statuses := eval[[]int](b, fmt.Sprintf(`(async form => {
		const send = () => fetch(form.action, {method: "POST", body: new URLSearchParams(new FormData(form))}).then(r => r.status);
		const first = send();
		await new Promise(done => setTimeout(done, %d));
		return Promise.all([first, send()]);
	})(document.querySelector("#ask"))`, apart.Milliseconds()))
	if fmt.Sprint(statuses) != "[200 200]" {
		b.t.Errorf("the answers are %v", statuses)
	}
}

// doubleClick clicks twice on the button of the open question.
func (b browser) doubleClick(question string, apart time.Duration) {
	b.t.Helper()
	b.see(question)
	eval[bool](b, fmt.Sprintf(`(button => (button.click(), setTimeout(() => button.click(), %d), true))(document.querySelector("#ask button"))`, apart.Milliseconds()))
	b.notice("Ran schedule")
}

func TestTheRepairOfSchedules(t *testing.T) {
	b := start(t, atRoot, false)
	b.run("missed ticks from the card", runMissedFromCard)
	b.run("a missed tick from the page", runMissedFromPage)
	b.run("a double click", clickRunTwice)
	b.run("all hosts", pauseAllHosts)
	b.run("a declared schedule", showDeclaredSchedule)
	b.run("times", showTimesInOneZone)
}

func runMissedFromCard(b browser) {
	last := b.missDays("daily-report", 3, queue.OverlapSkip)
	b.openWith("/schedules", `[formaction*="daily-report/run-missed"]`)
	b.open("/schedules/daily-report")
	b.see("daily-report has missed 3 ticks")
	b.inspect("missed-ticks")
	b.click("button", "Run now")
	b.see("it makes up for no missed tick")
	b.confirm("Run daily-report now?", "Ran schedule")
	b.awaitCompleted("daily-report", 1)
	b.open("/needs")
	b.click(".needs button", "Run 3 missed ticks")
	b.see("Only the latest tick")
	b.inspect("missed-question")
	b.confirm("Run 3 missed ticks of daily-report?", "Enqueued 3 jobs")
	b.awaitCompleted("daily-report", 4)
	for i, run := range b.runsOf("daily-report")[:3] {
		if want := last.AddDate(0, 0, -i); !run.Tick.Equal(want) {
			b.t.Errorf("a run is due at %v, want %v", run.Tick, want)
		}
	}
	b.until(`!document.body.textContent.includes("has missed")`)
}

func runMissedFromPage(b browser) {
	last := b.missDays("tax-report", 2, queue.OverlapAllow)
	b.open("/schedules/tax-report")
	b.click("#runs button", "Run these ticks")
	b.click("[name=only_last]", "")
	b.confirm("Run 2 missed ticks of tax-report?", "Enqueued 1 job")
	b.awaitCompleted("tax-report", 1)
	if tick := b.runsOf("tax-report")[0].Tick; !tick.Equal(last) {
		b.t.Errorf("the run is due at %v, want %v", tick, last)
	}
	b.click("#runs button", "Run this tick")
	b.confirmTwice("Run 1 missed tick of tax-report?", 100*time.Millisecond)
	b.awaitCompleted("tax-report", 2)
}

func clickRunTwice(b browser) {
	const name = "by-hand"
	job := queue.Request{Kind: "mail.send", JobOptions: queue.JobOptions{Queue: "mail"}}
	check(b.t, b.jobs.SetSchedule(b.t.Context(), queue.Schedule{Name: name, Cron: "0 0 29 2 *", Job: job}))
	runs := 0
	for _, apart := range []time.Duration{100 * time.Millisecond, 250 * time.Millisecond} {
		for _, twice := range []func(string, time.Duration){b.doubleClick, b.confirmTwice} {
			b.begin("/schedules/"+name, name+"/run")
			twice("Run by-hand now?", apart)
			b.awaitCompleted(name, runs+1)
			b.begin("/queues/mail/jobs/"+b.runsOf(name)[0].JobID, name+"/run")
			twice("Run by-hand again?", apart)
			runs += 2
			b.awaitCompleted(name, runs)
		}
	}
}

func pauseAllHosts(b browser) {
	b.addLine(b.t, "backup", 1, "", "db1", "db2", "db3")
	b.missDays("stock-report", 2, queue.OverlapAllow) // for the picture
	for _, host := range []string{"db1", "db3"} {
		check(b.t, b.jobs.PauseSchedule(b.t.Context(), "backup."+host))
		b.open("/schedules")
		b.see("paused on 1 of 3 hosts")
		b.click("button", "Pause all")
		b.confirm("Pause backup on all its hosts?", "Paused backup on 3 hosts")
		b.see("paused on 3 of 3 hosts")
		b.click("button", "Resume all")
		b.notice("Resumed backup on 3 hosts")
		b.until(`!document.body.textContent.includes("paused on")`)
	}
	check(b.t, b.jobs.PauseSchedule(b.t.Context(), "backup.db2"))
}

func showDeclaredSchedule(b browser) {
	job := queue.Request{Kind: "mail.send", JobOptions: queue.JobOptions{Queue: "mail"}}
	n := must(node.New(node.Config{
		Redis: b.redis, Prefix: prefix, Name: "vm7", Gossip: "127.0.0.1:0", App: "shop", Logger: slog.New(slog.DiscardHandler),
		Queues: []node.Queue{{Name: "spare"}}, Schedules: []queue.Schedule{{Name: "declared", Cron: "@yearly", Job: job}},
	}))
	node.Handle(n, queue.Define[[]byte]("spare"), func(context.Context, *queue.Job[[]byte]) error { return nil })
	ended := make(chan error, 1)
	go func() { ended <- n.Run(b.t.Context()) }()
	b.t.Cleanup(func() { <-ended })
	b.inRedis("the schedule is stored", func() bool { _, err := b.jobs.Schedule(b.t.Context(), "declared"); return err == nil })
	b.open("/schedules/declared")
	b.see("the running node vm7 declares it")
	b.until(`!document.querySelector("[formaction$=remove]")`)
	b.inspect("schedule-declared")
	b.openWith("/schedules/stock-sync", "[formaction$=remove]")
}

// showTimesInOneZone also shows a dead run that was repeated.
func showTimesInOneZone(b browser) {
	ctx, kathmandu := b.t.Context(), must(time.LoadLocation("Asia/Kathmandu"))
	must(chromedp.Call(b.ctx, emulation.SetTimezoneOverride, emulation.SetTimezoneOverrideParams{TimezoneID: kathmandu.String()}))
	session := must(jobrun.NewSession(b.store, "db1-1"))
	for name, zone := range map[string]string{"in-utc": "UTC", "in-new-york": "America/New_York"} {
		job := queue.Request{Kind: "script", JobOptions: queue.JobOptions{Queue: "night", MaxAttempts: 1}}
		check(b.t, b.jobs.SetSchedule(ctx, queue.Schedule{Name: name, Cron: "0 0 29 2 *", Zone: zone, Job: job}))
		tick := time.Date(2024, 2, 29, 0, 0, 0, 0, must(time.LoadLocation(zone)))
		for range 2 {
			must(queuecontrol.Private.RunSchedule(ctx, b.jobs, name, tick, nil))
			c := must(session.Fetch(ctx, "night", jobrun.Fetch{Want: 1})).Claims[0]
			must(session.Fetch(ctx, "night", jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("db1", errors.New("disk full"))}}))
		}
		local := tick.In(kathmandu).Format("2 Jan 2006 15:04")
		b.open("/schedules") // it tells the node the zone
		b.open("/schedules/" + name)
		b.see("It was due at "+local+".", "run again: dead")
		b.begin("/queues/night/jobs/"+b.runsOf(name)[0].JobID, name+"/run")
		b.see("The job is due at " + local + ",")
	}
	b.open("/schedules/in-utc")
	b.inspect("schedule-repeated")
	job := queue.Request{Kind: "mail.send", JobOptions: queue.JobOptions{Queue: "mail"}}
	check(b.t, b.jobs.SetSchedule(ctx, queue.Schedule{Name: "seconds", Cron: "10,20,30 0 0 29 2 *", Job: job}))
	b.open("/schedules")
	b.see("05:45:10", "05:45:20, ", "05:45:30", "It was due at 29 Feb 2024 05:45.", "paused on 1 of 3 hosts")
	b.until(`document.querySelectorAll("a.repeated[title*='it was run again']").length == 2`)
	b.inspect("schedules-repairs")
}
