package dashboard_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// addSaver adds a job to the queue orders. It has the signal paid, was interrupted once, has saved
// a value, and has ended its last attempt with a result.
func (s *site) addSaver(id string, value any, result error) {
	ctx, session := s.t.Context(), must(jobrun.NewSession(store.Of(s.jobs), "vm2-"+id))
	must(s.jobs.Enqueue(ctx, queue.Request{Kind: "ship", JobOptions: queue.JobOptions{Queue: "orders", ID: id}}))
	check(s.t, s.jobs.Signal(ctx, "orders", id, "paid", value))
	c := must(session.Fetch(ctx, "orders", jobrun.Fetch{Want: 1})).Claims[0]
	must(session.Fetch(ctx, "orders", jobrun.Fetch{Settle: []*jobrun.Result{jobrun.Stopped(c, "vm2")}}))
	c = must(session.Fetch(ctx, "orders", jobrun.Fetch{Want: 1})).Claims[0]
	check(s.t, c.Save(ctx, "cursor", value))
	must(session.Fetch(ctx, "orders", jobrun.Fetch{Settle: []*jobrun.Result{c.Settle("vm2", result)}, Bye: true}))
}

func TestSavedValuesAreTextAndNeedTheRolePayload(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addSaver("a", "<img src=x>secret\x1b[2J\u202e\u009b", jobrun.Wait("approved", 72*time.Hour))
	c := s.start("n1")
	const job, command = "/queues/orders/jobs/a", "kelpie jobs signal -q orders a approved"
	p := c.get(job).want(200, "for the signal approved, at most until", "Open wait approved", "1: interrupted on vm2", command,
		"Saved values", `"cursor"`, `"paid"`, `&lt;img src=x&gt;secret\u001b[2J\u202e\u009b`).without("\x1b", "\u202e", "\u009b")
	if strings.Contains(p.body, "<img src=x") {
		t.Error("a value is markup")
	}
	c.as("read").get(job).want(200, "Open wait approved", "You need the role payload to see them.").without("secret", "cursor", "To send it")
	for path, name := range map[string]string{"/saved": "cursor", "/signals": "paid"} {
		c.as("read").get(job + path).want(403).without("secret")
		raw := c.as("payload").get(job+path).want(200, `{"`+name+`":"<img src=x>secret`)
		if got := raw.header.Get("Content-Type"); got != "application/octet-stream" {
			t.Errorf("%s has the type %s", path, got)
		}
	}
	c.until("/jobs?state=delayed", "for the signal approved").without("secret")
	c.post(job+"/run").want(200, "If it runs without that signal, it waits again until", command)
}

func TestARetryFromTheStartAsksAndDeletesTheValues(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addSaver("a", 17, queue.Discard(errors.New("no stock")))
	s.addSaver("b", 17, queue.Discard(errors.New("no stock")))
	c := s.start("n1")
	c.get("/queues/orders/jobs/a").want(200, "Retry from the start")
	c.post("/jobs/retry", "job", "orders/a").want(200).without(`<form id="ask"`)
	c.post("/jobs/retry", "job", "orders/b", "from_start", "yes").want(200, `name="from_start" value="yes" checked`).confirm("from_start", "yes").want(200)
	for id, want := range map[string]int{"a": 2, "b": 0} {
		if r := must(s.jobs.Job(t.Context(), "orders", id)); r.State != queue.Waiting || len(r.Saved.All()) != want {
			t.Errorf("job %s is %s with %s, want it waiting with %d names", id, r.State, r.Saved.All(), want)
		}
	}
}
