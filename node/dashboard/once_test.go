package dashboard_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// addDead adds dead jobs to a queue that no node serves, and returns their ids.
func (s *site) addDead(n int, kind, payload, why string, o queue.JobOptions) []string {
	ctx, ids := s.t.Context(), s.addJobs(n, kind, payload, o)
	session := must(jobrun.NewSession(store.Of(s.jobs), fmt.Sprintf("vm-%x", time.Now().UnixNano())))
	for left := n; left > 0; {
		var results []*jobrun.Result
		for _, c := range must(session.Fetch(ctx, o.Queue, jobrun.Fetch{Want: min(left, 100)})).Claims {
			results = append(results, c.Settle("vm", queue.Discard(errors.New(why))))
		}
		left -= len(results)
		must(session.Fetch(ctx, o.Queue, jobrun.Fetch{Settle: results, Bye: left == 0}))
	}
	return ids
}

func TestEachFormWithAnActionHasAKey(t *testing.T) {
	t.Parallel()
	forms := regexp.MustCompile(`<form [^>]*method="post"[^>]*>(\{\{once\}\})?`)
	for _, file := range must(filepath.Glob("templates/*.html")) {
		text := string(must(os.ReadFile(file)))
		for _, m := range forms.FindAllStringSubmatch(text, -1) {
			isLoginOrLogout := strings.Contains(m[0], "{{base}}/log")
			if m[1] == "" && !isLoginOrLogout && !strings.Contains(text, `name="once"`) {
				t.Errorf("%s: %s lacks {{once}}", file, m[0])
			}
		}
	}
}

func TestAFormActsOnceAtAnyNode(t *testing.T) {
	t.Parallel()
	s := siteOn(t, redistest.Dedicated(t))
	n1, n2 := s.start("n1"), s.start("n2")
	s.addDead(12, "send", "", "refused", queue.JobOptions{Queue: "mail"})
	sendFourTimes := func(action, notice string, fields ...string) {
		asked := n1.post(action, "all", "yes")
		var sent sync.WaitGroup
		for _, c := range []client{n1, n2, n1} {
			copied := asked
			copied.c = c
			sent.Go(func() { copied.confirm(fields...).want(200) })
		}
		sent.Wait()
		asked.confirm(fields...).want(200, notice, "The form was sent before")
	}
	sendFourTimes("/jobs/retry?state=dead", "Retried 2 jobs.", "limit", "2")
	s.awaitJobs("mail", queue.Dead, 10)
	s.redis.Config("maxmemory", "1")
	sendFourTimes("/jobs/remove?state=dead", "Removed 3 jobs.", "limit", "3")
	s.awaitJobs("mail", queue.Dead, 7)
}

func TestAFormThatWasRefusedCanBeSentAgain(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	check(t, c.jobs.CreateQueue(t.Context(), "old"))
	asked := c.post("/queues/old/remove")
	id := c.put(1, "old", "echo", "")
	asked.confirm().want(409)
	must(c.jobs.Remove(t.Context(), "old", id, false))
	asked.confirm().want(200, "Removed queue old").without("sent before")
}

func TestAWrongValueKeepsTheFormAndNamesItsField(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.addDead(3, "send", "", "refused", queue.JobOptions{Queue: "mail"})
	c.addJobs(1, "send", "", queue.JobOptions{Queue: "orders", Group: "acme"})
	c.until("/needs", "unserved:orders")
	for _, tt := range []struct {
		action, wrong, says string
		fields              []string
	}{
		{"/queues/mail/limit", "rate", "Rate", []string{"limit", "10,000", "rate", "fast"}},
		{"/queues/mail/limit", "limit", "Limit", []string{"limit", "1,5", "rate", "5/s"}},
		{"/queues/orders/groups/limit?group=acme", "weight", "Weight:", []string{"limit", "7", "weight", "0"}},
		{"/queues/orders/groups/limit?group=acme", "limit", "At most: The field is empty", []string{"limit", "", "weight", "2"}},
		{"/silence?key=unserved:orders", "for", "For:", []string{"for", "a while"}},
		{"/jobs/retry?state=dead&all=yes", "limit", "At most:", []string{"limit", "few", "over", "2h"}},
		{"/jobs/edit?state=dead&all=yes", "set_priority", "New priority:", []string{"set_kind", "other", "set_priority", "12"}},
	} {
		p := c.post(tt.action).confirm(tt.fields...).want(400, `role="alert">`+tt.says)
		for i := 0; i < len(tt.fields); i += 2 {
			p.want(400, fmt.Sprintf(`name="%s" value="%s"`, tt.fields[i], tt.fields[i+1]))
		}
		if marked := p.matches(`<input name="(\w+)"[^>]*aria-invalid`); len(marked) != 1 || marked[0] != tt.wrong {
			t.Errorf("%s marks %v, want %s", tt.action, marked, tt.wrong)
		}
	}
	c.post("/queues/mail/limit").confirm("limit", "10,000", "rate", "1,200/m").want(200, "Changed the limits")
	if q := must(c.jobs.Queue(t.Context(), "mail")); q.Limit != 10_000 || q.Rate.Jobs != 1200 {
		t.Errorf("limit %d, rate %v", q.Limit, q.Rate)
	}
	for _, page := range []string{"/jobs", "/dead"} {
		c.get(page+"?error=refused&kind=no+such&since=1h").want(400, `value="refused"`, `name="kind" aria-invalid="true"`, `value="no such"`, `value="1h" selected`)
	}
}

func TestAnActionThatMissesJobsWarns(t *testing.T) {
	t.Parallel()
	c, ctx := newSite(t).start("n1"), t.Context()
	ids := c.addDead(7, "send", "", "refused", queue.JobOptions{Queue: "mail"})
	asked := c.post("/jobs/retry?state=dead", "all", "yes").want(200, "Retry 7 jobs?")
	for _, id := range ids[:3] {
		must(c.jobs.Remove(ctx, "mail", id, false))
	}
	asked.confirm().want(200, `id="warning"`, "Retried 4 of 7 jobs", "Look at the other jobs")

	// The question comes again with more jobs, and the answer then means all of them.
	c.addDead(2, "send", "", "refused", queue.JobOptions{Queue: "sms"})
	asked = c.post("/jobs/retry?state=dead", "all", "yes")
	c.addDead(1, "send", "", "refused", queue.JobOptions{Queue: "sms"})
	asked.confirm("limit", "").want(200, "Retry 3 jobs?", `name="limit" value=""`).confirm("limit", "").want(200, "Retried 3 jobs.").without(`id="warning"`)
}
