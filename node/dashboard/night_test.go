package dashboard_test

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

var lastNight = time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)

// addNight sets a schedule in the queue night, and lets one run write a text and end.
func (s *site) addNight(name, text string, result error) (id string) {
	return s.addRunIn("night", name, text, result)
}

func (s *site) addRunIn(queueName, name, text string, result error) (id string) {
	ctx, session := s.t.Context(), must(jobrun.NewSession(store.Of(s.jobs), "db1-"+name))
	job := queue.Request{Kind: "script", JobOptions: queue.JobOptions{Queue: queueName, MaxAttempts: 1}}
	check(s.t, s.jobs.SetSchedule(ctx, queue.Schedule{Name: name, Cron: "@yearly", Overlap: queue.OverlapSkip, Expect: queue.ExpectAuto, Job: job}))
	id = must(queuecontrol.Private.RunSchedule(ctx, s.jobs, name, lastNight, nil))
	c := must(session.Fetch(ctx, queueName, jobrun.Fetch{Want: 1})).Claims[0]
	write := func(_ context.Context, c *jobrun.Claim) error { fmt.Fprint(c.Output(), text); return result }
	c.Run(ctx, write, func(err error) {
		must(session.Fetch(ctx, queueName, jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("db1", err)}, Bye: true}))
	})
	return id
}

func TestOneClickLeadsFromTheSchedulesToTheOutputOfAFailure(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addNight("aaa", "fine", nil)
	id := s.addNight("backup", "=1+1 <img src=x>\x1b[31mlocked\x1b]0;title\x07\u202e", errors.New("exit 1: dumping\n<i>no database</i>"))
	c := s.start("n1")
	list := c.until("/schedules", "1 of 2 needs you", "backup failed on db1", "<i>no database</i>", `class="dead"`, `class="completed"`, "then ")
	if strings.Index(list.body, ">backup<") > strings.Index(list.body, ">aaa<") || strings.Contains(list.body, "<i>no") {
		t.Error("the failed schedule is not first, or its error is markup")
	}
	job := regexp.MustCompile(`class="cause"><a href="([^"]*)"`).FindStringSubmatch(list.body)[1]
	c.get(job).want(200, id, `href="/schedules/backup"`, "&lt;img src=x&gt;locked").without("\x1b", "title\x07", "\u202e")
	file := c.get(job+"/output").want(200, "=1+1 <img src=x>locked").without("\x1b")
	if got := file.header.Get("Content-Type") + " " + file.header.Get("Content-Disposition"); got != "text/plain; charset=utf-8 attachment; filename=output.txt" {
		t.Errorf("the download is %s", got)
	}
}

func TestOnlyTheRolePayloadSeesTheLastLinesOfAFailedEntry(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	check(t, s.jobs.CreateQueue(t.Context(), "kelpie.cron.db1"))
	s.addRunIn("kelpie.cron.db1", "script.db1", "connecting\nwrong password <i>s3cr3t</i>\n", errors.New("exit 1"))
	c := s.start("n1")
	c.until("/schedules/script.db1", "exit 1", "The failed run printed last", "wrong password &lt;i&gt;s3cr3t")
	c.as("read").until("/schedules/script.db1", "exit 1").without("s3cr3t")
}

func TestRunAgainNeverStartsASecondRun(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	job := "/queues/night/jobs/" + s.addNight("backup", "text", errors.New("no"))
	c := s.start("n1").as("retry")
	c.until(job, "Run again", "Retry (ignores overlap)").without("Remove", "Enqueue a copy")
	again := func(tick time.Time) page {
		return c.post("/schedules/backup/run", "tick", fmt.Sprint(tick.UnixMilli()))
	}
	again(lastNight.AddDate(1, 0, 0)).want(403)
	again(lastNight).confirm().want(200, "A run of schedule backup")
	again(lastNight).confirm().want(409)
	c.post("/schedules/backup/pause").want(403)
	c.post("/jobs/remove", "job", strings.Replace(job[len("/queues/"):], "/jobs", "", 1)).want(403)
	if runs := must(s.jobs.Schedule(t.Context(), "backup")).Runs; len(runs) != 2 || !runs[0].Tick.Equal(lastNight) {
		t.Errorf("the runs are %v", runs)
	}
}

func TestAProxyNamesTheUser(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	must(s.jobs.Enqueue(t.Context(), queue.Request{Kind: "a", JobOptions: queue.JobOptions{Queue: "mail"}}))
	c := s.start("n1")
	const user, name = "Kelpie-User", "<b>ann</b>"
	c.as("").post("/login", "token", s.tokens["all"]).want(200, "Log out") // the header must win over this cookie
	c.as("read").get("/", user, name).want(200, "User <b>ann</b> via read", "&lt;b&gt;ann").without("Log out")
	pause := url.Values{"confirmed": {"yes"}}
	c.as("read").do("POST", "/queues/mail/pause", pause, user, name).want(403)
	c.as("operate").do("POST", "/queues/mail/pause", pause, user, name).want(200)
	c.until("/audit", "&lt;b&gt;ann&lt;/b&gt; via operate")
	c.get("/", user, "").want(400)
	c.token = "klp_unknown"
	c.get("/", user, name).want(401, "refuses the token of the proxy").without(`name="token"`)
}
