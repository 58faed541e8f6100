package dashboard_test

import (
	"cmp"
	"context"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// flowStep is a step whose jobs have one payload. With several jobs it is a batch.
type flowStep struct {
	name, queue, kind, payload string
	jobs                       int
}

// startFlow starts a chain.
func (s *site) startFlow(id string, steps ...flowStep) *flows.Flow {
	ctx, d := s.t.Context(), must(flows.NewDraft(s.jobs, id, 0))
	var after []string
	for _, step := range steps {
		request := queue.Request{Kind: step.kind, JobOptions: queue.JobOptions{Queue: step.queue}}
		check(s.t, d.Step(ctx, flows.Definition{Name: step.name, Request: request, Batch: step.jobs > 1, After: after}))
		for range step.jobs {
			check(s.t, d.Job(ctx, step.name, []byte(step.payload)))
		}
		after = []string{step.name}
	}
	return must(d.Start(ctx))
}

func (s *site) awaitEnd(f *flows.Flow) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), patience)
	defer cancel()
	check(s.t, cmp.Or(f.Refresh(ctx), f.Wait(ctx)))
}

// follow opens the first link with these patterns before and after its address.
func (p page) follow(before, after string) page {
	p.c.t.Helper()
	m := regexp.MustCompile(before + `href="([^"]*)"` + after).FindStringSubmatch(p.body)
	if m == nil {
		p.c.t.Fatalf("%s has no link with %s %s: %.2000s", p.address, before, after, p.text)
	}
	return p.c.get(html.UnescapeString(m[1]))
}

func TestAFailedFlow(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	const id = "<b>a/1?#"
	c, address := newSite(t).start("n1"), "/flows/"+url.PathEscape(id)
	c.until("/flows", "There are no flows.")
	c.get(address).want(404, "There is no flow")
	c.get("/flows?state=asleep").want(400)
	c.get("/flows?cursor=x").want(400)
	if strings.Contains(c.metrics(), "kelpie_flow") {
		t.Error("there are metrics of flows, but no flows")
	}
	f := c.startFlow(id, flowStep{"scan", "", "echo", "", 1}, flowStep{"resize", "", "fail", "<i>no\u202e", 103}, flowStep{"publish", "mail", "echo", "", 1})
	c.awaitEnd(f)

	p := c.get(address).want(200, "1 of 105 jobs completed, 103 failed", "1 skipped", `&lt;i&gt;no\u202e`, address+"/retry").without("/cancel")
	if strings.Contains(p.body, "<b>a") || strings.Contains(p.body, "<i>") {
		t.Error("the id or the error is not escaped")
	}
	p.follow("", ">resize #0").want(200, "dead").follow("<dt>Flow</dt><dd><a ", "").want(200, "Graph")
	p.follow("", ">resize: 103 failed").want(200, "resize #99").without("resize #100").follow(`rel="next" `, "").want(200, "resize #100", "3 jobs")
	c.get(address + "/steps/nope").want(404)
	c.as("read").get(address).want(200).without("/retry", "/remove")
	c.as("mail").get(address).want(404)
	c.as("mail").post(address+"/retry", "confirmed", "yes").want(404)

	c.until("/", "Flow "+id+" failed at step resize in default.").follow("", ">Show flow").want(200, "Graph")
	c.get("/find?q="+url.QueryEscape(id)).want(200, "Graph")
	for _, page := range []string{"/", "/flows", "/find?q=" + url.QueryEscape("a/1")} {
		c.as("mail").get(page).want(200).without(id)
	}
	if got := c.metrics(); !strings.Contains(got, `kelpie_flows{state="failed"} 1`) || !strings.Contains(got, `kelpie_flows{state="running"} 0`) || !strings.Contains(got, "\nkelpie_flow_lag_seconds ") {
		t.Errorf("metrics: %q", regexp.MustCompile(`kelpie_flow.*`).FindAllString(got, -1))
	}

	check(t, c.jobs.Pause(t.Context(), "default"))
	c.post(address+"/retry").want(200, "103 failed jobs run again").confirm().want(200, "Retried flow "+id, address+"/cancel").without("Failed jobs</h2>")
	c.post(address + "/remove").confirm().want(409)
	c.post(address+"/cancel").confirm().want(200, "Cancelled flow "+id)
	c.awaitEnd(f)
	c.post(address+"/remove").confirm().want(200, "Removed flow "+id, "There are no flows.")
	c.until("/audit", "all retried flow "+id, "all cancelled flow "+id, "all removed flow "+id)
}

func TestFailedJobsOfAFlowAreSkipped(t *testing.T) {
	t.Parallel()
	c, step := newSite(t).start("n1"), "/flows/f/steps/resize"
	f := c.startFlow("f", flowStep{"resize", "", "fail", "no", 3}, flowStep{"publish", "", "echo", "", 1})
	c.awaitEnd(f)
	c.until(step, "3 jobs have failed").want(200, "Skip failed jobs", `name="index" value="2"`)
	c.as("read").get(step).want(200).without("/skip")
	c.as("read").post(step+"/skip", "confirmed", "yes").want(403)
	c.post(step+"/skip", "index", "").want(400)
	c.post(step+"/skip", "index", "1").want(200, "Skip job #1 of step resize?").confirm().want(200, "Skipped 1 job in flow f")
	c.awaitEnd(f)
	c.post(step+"/skip").confirm().want(200, "Skipped 2 jobs in flow f")
	c.awaitEnd(f)
	c.until(step, "3 skipped").without("/skip")
	if f.State != flows.Completed {
		t.Errorf("the flow is %s", f.State)
	}
}

func TestTheDeadJobOfACancelledFlowIsNotRetried(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const id = jobdata.FlowJobPrefix + "u:0:0"
	s := store.Of(c.jobs)
	// Only what a retry reads of a cancelled flow, so that no sweeper removes the job first.
	check(t, s.Redis.HSet(t.Context(), s.Keys.Flow("u", "record"), "id", "order", "state", "running", "cancel", "token").Err())
	must(c.jobs.Enqueue(t.Context(), queue.Request{Kind: "fail", Payload: []byte("no"), JobOptions: queue.JobOptions{ID: id}}))
	c.until("/dead", "1 dead job")
	c.post("/jobs/retry", "job", "default/"+id, "confirmed", "yes").want(409, "its flow order was cancelled")
}

func TestAnOutdatedStepIsShownAndRunsAgain(t *testing.T) {
	t.Parallel()
	c, ctx := newSite(t).start("n1"), t.Context()
	d := must(flows.NewDraft(c.jobs, "f", 0))
	check(t, d.Step(ctx, flows.Definition{Name: "send", Request: queue.Request{Kind: "fail"}}))
	check(t, d.Step(ctx, flows.Definition{Name: "alarm", Request: queue.Request{Kind: "echo"}, After: []string{"send"}, When: flows.Failed}))
	check(t, cmp.Or(d.Job(ctx, "send", []byte("no")), d.Job(ctx, "alarm", nil)))
	f := must(d.Start(ctx))
	c.awaitEnd(f)
	check(t, f.Retry(ctx))
	c.awaitEnd(f)
	c.get("/flows/f").want(200, "since a failed job was retried after their start: alarm", "/flows/f/retry-outdated")
	c.until("/flows", "with outdated steps")
	c.as("read").post("/flows/f/retry-outdated", "confirmed", "yes").want(403)
	c.post("/flows/f/retry-outdated").want(200, "with all their jobs: alarm").confirm().want(200, "Retried flow f")
	if c.awaitEnd(f); len(f.OutdatedSteps()) > 0 || f.Steps[1].Completed != 1 {
		t.Errorf("%+v", f.Steps)
	}
}

func (c client) metrics() string {
	r := must(http.NewRequestWithContext(c.t.Context(), "GET", c.url+"/metrics", nil))
	r.Header.Set("Authorization", "Bearer "+c.token)
	res := must(c.http.Do(r))
	defer res.Body.Close()
	return string(must(io.ReadAll(res.Body)))
}

func TestTheTabFailedHasRunningFlowsWithAFailedJob(t *testing.T) {
	t.Parallel()
	c, ctx := newSite(t).start("n1"), t.Context()
	c.awaitEnd(c.startFlow("ended-badly", flowStep{"a", "", "fail", "no", 1}))
	c.startFlow("only-slow", flowStep{"a", "mail", "echo", "", 1})
	d := must(flows.NewDraft(c.jobs, "half-broken", 0))
	check(t, d.Step(ctx, flows.Definition{Name: "a", Request: queue.Request{Kind: "fail"}}))
	check(t, d.Step(ctx, flows.Definition{Name: "b", Request: queue.Request{Kind: "echo", JobOptions: queue.JobOptions{Queue: "mail"}}}))
	check(t, cmp.Or(d.Job(ctx, "a", []byte("no")), d.Job(ctx, "b", nil)))
	must(d.Start(ctx))
	c.until("/flows?state=failed", "Failed 2", "Running 2", "ended-badly", "half-broken running").without("only-slow")
}

func TestFailedFlowsAreListedFirst(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.awaitEnd(c.startFlow("bad", flowStep{"a", "", "fail", "no", 1}))
	c.awaitEnd(c.startFlow("good", flowStep{"a", "", "echo", "", 1}))
	for i := range 51 {
		c.startFlow(fmt.Sprint("slow-", i), flowStep{"a", "mail", "echo", "", 1})
	}
	p := c.until("/flows", "Running 51").want(200, "slow-50").without("good")
	p.follow(`<tbody>.*?`, "").want(200, "<h1>bad</h1>")
	second := p.follow(`rel="next" `, "").want(200, "good").without(`rel="next"`)
	if n := strings.Count(p.body+second.body, `<tr id="flow/slow-`); n != 51 {
		t.Errorf("the pages have %d running flows", n)
	}
	c.get("/flows?state=cancelled").want(200, "There are no cancelled flows.")
	c.as("mail").get("/flows").want(200, "slow-50").without(`id="flow/bad"`, "Running 51")
}

func TestAFlowSaysWhatItsStepsWaitFor(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	check(t, cmp.Or(c.jobs.CreateQueue(t.Context(), "mail"), c.jobs.Pause(t.Context(), "mail")))
	c.startFlow("f", flowStep{"scan", "", "echo", "", 1}, flowStep{"publish", "mail", "echo", "", 1})
	p := c.until("/flows/f", "It waits for its queue, which is paused.", " so far", `class="line own" d="M`)
	if !regexp.MustCompile(`completed</tspan> · \d`).MatchString(p.body) {
		t.Error("the box of a completed step has no duration")
	}
	c.until(p.target("/queues/mail/jobs/"), "Waiting since", "It waits for its queue, which is paused.")
	c.until("/v1/flows/f", `"wait":{"job":"flow:`, `"for":"its queue, which is paused"`, `"finished_at":"2`)
	c.as("enqueue").get("/v1/flows/f").want(200).without("paused")
}

func TestTheGaugeOfStuckJobs(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.until("/metrics", `kelpie_queue_stuck_seconds{queue="default"} 0`)
	check(t, c.jobs.Pause(t.Context(), "default"))
	id, s := c.putInGroup("echo", "", ""), store.Of(c.jobs)
	check(t, s.Redis.HSet(t.Context(), s.Key("default", "jobs"), id, "1 echo 3 5 1000\n").Err())
	check(t, s.Redis.HSet(t.Context(), s.Key("default", "meta"), "paused", "1000 ada").Err())
	redistest.Eventually(t, "a stuck job in the metrics", func() bool {
		return regexp.MustCompile(`kelpie_queue_stuck_seconds\{queue="default"\} [1-9]`).MatchString(c.metrics())
	})
}
