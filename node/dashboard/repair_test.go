package dashboard_test

import (
	"errors"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// button returns the address of the first button with a label.
func (p page) button(label string) string {
	p.c.t.Helper()
	all := p.matches(`(?:formaction|href)="([^"]*)"[^>]*>` + label + `<`)
	if all == nil {
		p.c.t.Fatalf("%s has no button %s: %.2000s", p.address, label, p.text)
	}
	return all[0]
}

func TestProblemsLeadToTheirRepair(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	renamed := c.put(1, "default", "ehco", "")
	c.put(2, "defualt", "echo", "")
	p := c.until("/", "Edit jobs", "Move jobs")
	c.as("operate").until("/", "Nobody can run").without("Edit jobs", "Move jobs")
	c.until("/queues/default/jobs/"+renamed, `class="button main" href="/queues/default/jobs/`+renamed+`/edit"`)
	if !strings.Contains(p.body, `href="/jobs?kind=ehco&amp;queue=default">Show jobs`) {
		t.Error("no link shows the jobs of the unknown kind")
	}
	check(t, c.jobs.Pause(t.Context(), "default")) // the job is active each time that the node postpones it
	c.awaitJobs("default", queue.Active, 0)
	c.post(p.button("Edit jobs")).want(200, "Edit 1 job?", "of kind ehco").confirm("set_kind", "echo").want(200, "Edited 1 job.")
	check(t, c.jobs.Resume(t.Context(), "default"))
	c.post(p.button("Move jobs")).want(200, "Move 2 jobs?").without("New kind").confirm("set_queue", "default").want(200, "Moved 2 jobs.")
	c.until("/audit", "edited 2 jobs in defualt", "new queue default", "new kind echo, of kind ehco")
	testkit.Eventually(t, "the page counts 3 ended jobs", func() bool { // a new minute may have begun between them
		ended := c.get("/queues/default").matches(`enqueued and (\d+) ended`)
		return len(ended) == 2 && jobdata.ParseInt(ended[0])+jobdata.ParseInt(ended[1]) == 3
	})

	c.put(10, "default", "fail", "DecodeError: the payload does not fit task send: to")
	p = c.until("/", "10 jobs of kind fail died in default: “DecodeError", "Edit the newest").without("Retry 10")
	c.get(p.button("Edit the newest")).want(200, "Save and retry")
}

func TestAnEditOfManyJobsSaysWhyItRefusedSome(t *testing.T) {
	t.Parallel()
	c := newSite(t).withNotices()
	plain := c.addJobs(3, "old", "", queue.JobOptions{Queue: "mail"})
	unique := c.addJobs(1, "old", "", queue.JobOptions{Queue: "mail", Unique: "a"})
	c.addJobs(1, "old", "", queue.JobOptions{Queue: "other", Unique: "a"})
	ordered := c.addJobs(2, "old", "", queue.JobOptions{Queue: "mail", Group: "g", Order: queue.OrderStrict})
	c.post("/jobs/edit", "job", "mail/"+plain[0]).confirm("set_priority", "9").want(200, "Edited 1 job.")
	c.post("/jobs/edit", "job", "mail/"+plain[0]).confirm("set_priority", "9").want(409, "have these values already")
	asked := c.post("/jobs/edit?queue=mail", "all", "yes").want(200, "Edit 6 jobs?")
	asked.confirm().want(400, "Give a new value.")
	asked.confirm("set_kind", "new", "set_priority", "10").want(400, "0 to 9", `name="set_kind" value="new"`).without("More jobs match")
	asked.confirm("set_queue", "other").want(200, "Edited 3 of 6 jobs",
		"job "+unique[0]+" was refused (another job holds its unique key", "job "+ordered[0]+" and 1 more were refused (the job is in an ordered group")
	if first, second := c.job("other", plain[0]), c.job("other", plain[1]); first.Priority != 9 || second.Priority != 5 || second.Kind != "old" {
		t.Errorf("the jobs are %+v and %+v", first, second)
	}
}

func TestAnUnfinishedMoveIsFinishedFromItsCard(t *testing.T) {
	t.Parallel()
	c := newSite(t).withNotices()
	ctx, s := t.Context(), store.Of(c.jobs)
	ids := c.addJobs(2, "send", "", queue.JobOptions{Queue: "mial"})
	check(t, s.Redis.Set(ctx, s.Keys.Of("mail", "saved"), "a wrong type stops the second step", 0).Err())
	c.post("/jobs/move?queue=mial", "all", "yes").confirm("set_queue", "mail").want(200, `id="warning"`, "the move is not finished")
	check(t, s.Redis.Del(ctx, s.Keys.Of("mail", "saved")).Err())
	for _, id := range ids { // it began a minute ago
		f := strings.Fields(s.Redis.HGet(ctx, s.Keys.Of("mial", "transfers"), id).Val())
		f[3] = strconv.FormatInt(jobdata.ParseInt(f[3])-60_000, 10)
		check(t, s.Redis.HSet(ctx, s.Keys.Of("mial", "transfers"), id, strings.Join(f, " ")).Err())
	}
	finish := c.until("/", "Finish the move").button("Finish the move")
	c.post(finish).want(200, "Move 2 jobs?", `name="set_queue" value="mail"`).confirm("set_queue", "mail").want(200, "Moved 2 jobs.")
	c.awaitJobs("mail", queue.Waiting, 2)
}

func TestRetriesAreToldFromPlannedJobsAndRunNow(t *testing.T) {
	t.Parallel()
	c := newSite(t).withNotices()
	retries := c.addJobs(30, "hook", "", queue.JobOptions{Queue: "hooks"})
	c.failAll("hooks", queue.RetryIn(4*time.Hour, errors.New("connection refused")))
	planned := c.addJobs(2, "hook", "", queue.JobOptions{Queue: "hooks", Delay: 24 * time.Hour})
	c.until("/jobs?state=delayed&wait=yes", "delayed for a retry until", "delayed as planned until", "Retries", "Planned")
	c.until("/jobs?state=delayed&failed=no&wait=yes", "2 jobs.").without("for a retry")
	run := c.until("/jobs?state=delayed&failed=yes&wait=yes", "30 jobs.").without("as planned").button("Run now")
	c.as("read").post(run, "all", "yes").want(403)
	c.post("/jobs/run", "all", "yes").want(200, "Run 32 jobs now?", "includes jobs that were planned")
	c.post(run, "job", "hooks/"+retries[0]).want(200, "Run 1 job now?").confirm().want(200, "Rescheduled 1 job.")
	c.post("/jobs/cancel", "job", "hooks/"+retries[0]).confirm().want(200)
	asked := c.post(run, "all", "yes").want(200, "Run 29 jobs now?", "with a failed attempt").without("includes jobs")
	asked.confirm("over", "soon").want(400, "must be a duration")
	asked.confirm("over", "1h").want(200, "Rescheduled 29 jobs. The starts are spread over 1 h.")
	due, now := map[time.Time]bool{}, must(store.Of(c.jobs).Now(t.Context()))
	for _, id := range retries[1:] {
		at := c.job("hooks", id).DueAt
		if due[at] = true; at.Sub(now) > time.Hour {
			t.Errorf("job %s is due in %v", id, at.Sub(now))
		}
	}
	if left := c.job("hooks", planned[0]).DueAt.Sub(now); len(due) != 29 || left < 23*time.Hour {
		t.Errorf("the retries have %d due times, and a planned job is due in %v", len(due), left)
	}
}

func TestAJobsPageHasEachStackTraceOnce(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	id := c.addJobs(1, "send", `{"to":"ada"}`, queue.JobOptions{Queue: "mail", MaxAttempts: 4})[0]
	for _, text := range []string{"older\n  at first.py", "boom\n  at second.py", "boom\n  at second.py"} {
		c.awaitJobs("mail", queue.Waiting, 1)
		c.failAll("mail", queue.RetryIn(0, errors.New(text)))
	}
	p := c.get("/queues/mail/jobs/"+id).want(200, "<h1>send</h1>", "Attempts: 3 of 4.", "The same error as above.")
	if strings.Count(p.body, "second.py") != 1 || strings.Count(p.body, "first.py") != 1 {
		t.Errorf("want each stack trace once: %s", p.text)
	}
}
