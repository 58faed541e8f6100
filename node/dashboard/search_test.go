package dashboard_test

import (
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

func tagged(name string, pairs ...string) queue.JobOptions {
	o := queue.JobOptions{Queue: name}
	for pair := range slices.Chunk(pairs, 2) {
		o.Meta = o.Meta.With(pair[0], pair[1])
	}
	return o
}

func TestJobsAreFoundByPayloadAndMetadata(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	check(t, s.jobs.CreateQueue(t.Context(), "default"))
	check(t, s.jobs.SetRetention(t.Context(), "default", time.Hour))
	s.addJobs(3, "send", `{"order": 12}`, tagged("mail", "tenant", "other"))
	waiting := s.addJobs(55, "send", `{"order": 4711}`, tagged("mail", "tenant", "acme"))
	active := s.addJobs(1, "hold", `{"order": 4711}`, tagged("default", "tenant", "acme", "by", "a b"))
	dead := s.addJobs(1, "fail", `order 4711`, tagged("default"))
	completed := s.addJobs(1, "echo", `{"order": 4711}`, tagged("default", "by", "a b"))
	c := s.start("n1")
	c.until("/jobs", "Active 1", "Waiting 58", "Dead 1", "Completed 1")
	for query, want := range map[string][]string{
		"payload=4711&meta=":                 slices.Concat(active, waiting, dead, completed),
		"payload=r+4711":                     dead,
		"payload=4711+":                      nil,
		"meta=tenant=acme":                   slices.Concat(active, waiting),
		"meta=tenant=acm":                    nil,
		"meta=tenant=acme&meta=by=a+b":       active,
		"meta=by=a+b&payload=4711&kind=echo": completed,
	} {
		if got := c.listed("/jobs?" + query); !slices.Equal(got, want) {
			t.Errorf("%q lists %d jobs, want %d in order", query, len(got), len(want))
		}
	}
	if got := c.as("mail").listed("/jobs?payload=4711"); !slices.Equal(got, waiting) {
		t.Errorf("a token for mail finds %d jobs, want %d", len(got), len(waiting))
	}
	c.get("/find?q="+url.QueryEscape(`"order": 12`)).want(200, "3 jobs.", "{<mark>&#34;order&#34;: 12</mark>}")
	c.get("/find?q=by=a+b").want(200, active[0], completed[0], `name="meta" value="by=a b"`)
	c.get("/find?q=by=nobody").want(200, "No job matches. You can also search the payloads or errors of all jobs.")
	c.get("/find?q=mai").want(200, "1 result", `href="/jobs?payload=mai"`)
	c.get("/dead?payload=4711").want(200, dead[0]).without(completed[0])
	c.get("/jobs?meta=tenant=acme&meta=by=a+b").want(200, "/jobs/cancel?meta=tenant%3Dacme&amp;meta=by%3Da&#43;b")
	c.get("/jobs?meta=tenant").want(400, "must be KEY=VALUE")
	c.get("/jobs?payload="+strings.Repeat("x", 257)).want(400, "1 to 256 bytes")

	c.get("/jobs?payload=order").want(200, `id="jobs">`, "This list does not update itself.", "Next page", `name="found"`).without(`name="all"`)
	c.get("/jobs?payload=order", "Kelpie-Part", "lead states").want(200).without(active[0])
	c.get("/jobs?payload=order", "Kelpie-Part", "lead states jobs").want(200, active[0])
}

func TestAnActionTakesASearchAndTheAuditLogHidesIt(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addJobs(2, "send", "order-x", tagged("mail", "tenant", "acme"))
	rest := slices.Concat(s.addJobs(1, "send", "order-x", tagged("mail")), s.addJobs(1, "send", "order-y", tagged("mail", "tenant", "acme")))
	c := s.start("n1")
	c.post("/jobs/cancel", "found", "yes").want(409, "Select some jobs first")
	c.post("/jobs/cancel?payload=order-x&meta=tenant=acme", "found", "yes").
		want(200, `2 waiting jobs in queue mail, with “order-x” in the payload, with meta tenant=`).confirm().want(200, "Cancelled 2 jobs.")
	if got := c.listed("/jobs?state=waiting"); !slices.Equal(got, rest) {
		t.Errorf("%v are left, want %v", got, rest)
	}
	c.until("/audit", "with payload (hidden), with meta (hidden)").without("order-x", "acme")
}

func TestOnlyTheRolePayloadSearchesAndSeesTheDataOfJobs(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	id := s.addJobs(1, "send", "secret-text", tagged("mail", "secret-key", "secret-value"))[0]
	c := s.start("n1")
	c.as("payload").until("/jobs?wait=yes", id, "secret-text") // the cache has them now
	c.as("payload").get("/queues/mail/jobs/"+id).want(200, "secret-key secret-value", `href="/jobs?meta=secret-key%3Dsecret-value"`)
	c.as("payload").get("/jobs?payload=secret").want(200, id)
	c = c.as("operate")
	c.get("/jobs?wait=yes").want(200, id).without("secret", `name="payload"`, `name="meta"`)
	c.get("/queues/mail/jobs/"+id).want(200, "Metadata You need the role payload").without("secret")
	c.get("/find?q=secret").want(200, "Nothing matches", "were not searched").without(id, "payload=")
	for _, query := range []string{"?payload=secret", "?meta=secret-key=secret-value", "?meta=&meta=a=b"} {
		c.get("/jobs"+query).want(403, "lacks the role payload")
		c.get("/dead"+query).want(403, "lacks the role payload")
		for _, action := range []string{"retry", "cancel", "remove"} {
			c.post("/jobs/"+action+query, "all", "yes").want(403, "lacks the role payload")
		}
	}
}

func TestPayloadsAndMetadataStayText(t *testing.T) {
	t.Parallel()
	const text, shown = "\"><script>x</script>\x1b[31m\u202e\n", `"><script>x</script>\x1b[31m\u202e\n`
	s := newSite(t)
	id := s.addJobs(1, "send", text+"\xff", tagged("mail", "note", text))[0]
	c := s.start("n1")
	c.until("/jobs?wait=yes", shown+`\xff`).without("\x1b", "\u202e")
	job := c.get("/queues/mail/jobs/"+id).want(200, "note "+shown).without("\x1b", "\u202e")
	list := c.get(job.matches(`href="(/jobs\?meta=[^"]*)"`)[0]+"&payload="+url.QueryEscape(text)).want(200, id)
	question := c.post(list.matches(`formaction="(/jobs/cancel[^"]*)"`)[0], "all", "yes").want(200, "Cancel 1 job?").without("\x1b", "\u202e")
	for _, p := range []page{job, list, question, c.get("/jobs?wait=yes")} {
		if strings.Contains(p.body, "<script>x") {
			t.Errorf("%s has the markup", p.address)
		}
	}
}
