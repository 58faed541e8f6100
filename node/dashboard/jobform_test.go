package dashboard_test

import (
	"errors"
	"fmt"
	"html"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/dashboard"
	"github.com/kelpiehq/kelpie/queue"
)

var (
	formInputs = regexp.MustCompile(`<input (?:type="hidden" )?name="([^"]*)" value="([^"]*)"`)
	textarea   = regexp.MustCompile(`(?s)<textarea[^>]*>\n?(.*?)</textarea>`)
	lineEnds   = regexp.MustCompile(`\r\n|\r|\n`)
)

// fields returns what the form of a job has.
func (p page) fields() url.Values {
	p.c.t.Helper()
	text := textarea.FindStringSubmatch(p.body)
	if text == nil {
		p.c.t.Fatalf("%s has no form: %d %.2000s", p.address, p.status, p.text)
	}
	form := url.Values{"text": {html.UnescapeString(text[1])}}
	for _, m := range formInputs.FindAllStringSubmatch(p.body, -1) {
		form.Set(m[1], html.UnescapeString(m[2]))
	}
	return form
}

// submit sends the form of a job as a browser does, with names and values of changed fields.
func (p page) submit(button string, changes ...string) page {
	p.c.t.Helper()
	form := p.fields()
	for pair := range slices.Chunk(changes, 2) {
		form.Set(pair[0], pair[1])
	}
	form.Set("do", button)
	form.Set("text", lineEnds.ReplaceAllString(form.Get("text"), "\r\n"))
	return p.c.do("POST", p.address, form)
}

// withNotices is withoutNode for a browser that keeps cookies.
func (s *site) withNotices() client {
	c := s.withoutNode()
	c.http.Jar = must(cookiejar.New(nil))
	return c
}

func (s *site) job(name, id string) queue.Record { return must(s.jobs.Job(s.t.Context(), name, id)) }

// failAll lets the waiting jobs of a queue fail once.
func (s *site) failAll(name string, why error) {
	session := must(jobrun.NewSession(store.Of(s.jobs), fmt.Sprintf("vm2-%x", time.Now().UnixNano())))
	var results []*jobrun.Result
	for _, c := range must(session.Fetch(s.t.Context(), name, jobrun.Fetch{Want: 100})).Claims {
		results = append(results, c.Settle("vm2", why))
	}
	must(session.Fetch(s.t.Context(), name, jobrun.Fetch{Settle: results}))
}

func TestAPayloadComesThroughTheFormUnchanged(t *testing.T) {
	t.Parallel()
	c := newSite(t).withNotices()
	for name, tt := range map[string]struct{ payload, obstacle string }{
		"markup":          {payload: "</textarea><script>&amp; a+b %41 \u202e\x1b\u0085\uffff"},
		"a BOM":           {payload: "\ufeffname;city"},
		"CRLF":            {payload: "\r\na\r\n\r\nb\r\n"},
		"leading newline": {payload: "\n\n a \n"},
		"64-bit numbers":  {payload: `{"z":9007199254740993,  "a":1.10}`},
		"nothing":         {},
		"1 MiB":           {payload: strings.Repeat("\n", queue.DefaultMaxPayload-1)},
		"a lone CR":       {"a\rb", "has a CR without an LF"},
		"mixed line ends": {"a\r\nb\n", "ends some lines with CRLF and others with LF"},
		"NUL":             {"a\x00b", "has a NUL byte"},
		"invalid UTF-8":   {"a\xffb", "is not valid UTF-8"},
	} {
		id := c.put(1, "mail", "old", tt.payload)
		address := "/queues/mail/jobs/" + id + "/edit"
		form := c.get(address).want(200, tt.obstacle)
		if strings.Contains(form.body, "<script>") {
			t.Errorf("%s: the payload is markup", name)
		}
		copied := form.submit("copy", "to", "copies").want(200, "Enqueued this job.").address
		form.submit("save", "kind", "new").want(200, "Edited the job.", "<h1>new")
		if got := c.job("mail", id).Payload; string(got) != tt.payload || tt.payload != "" && c.get(copied+"/payload").body != tt.payload {
			t.Errorf("%s: the untouched payload is now %.100q, or its copy differs", name, got)
		}
		form = c.get(address)
		form.submit("save", "text", form.fields().Get("text")+" ").want(200, "Edited the job.")
		want := tt.payload + " "
		if tt.obstacle != "" {
			want = " "
		}
		if got := c.job("mail", id).Payload; string(got) != want {
			t.Errorf("%s: the edited payload is %.100q, want %.100q", name, got, want)
		}
	}
}

func TestAWrongPayloadIsEditedAndRetried(t *testing.T) {
	t.Parallel()
	c := newSite(t).withNotices()
	id := c.put(1, "mail", "send", `{"to":17}`)
	c.failAll("mail", queue.Undecodable(errors.New("to must be a string")))
	job := "/queues/mail/jobs/" + id
	main := `class="button main" href="` + job + `/edit"`
	for _, address := range []string{job, "/dead"} {
		c.until(address, main).without(`<button class="button main" formaction`)
	}
	form := c.get(job+"/edit").want(200, "Save and retry", "to must be a string")
	form = form.submit("retry", "text", `{to:"secret"}`, "priority", "7").want(400, "is not JSON: invalid character 't'").without("Store it although")
	if got := form.fields(); got.Get("text") != `{to:"secret"}` || got.Get("priority") != "7" {
		t.Errorf("the form has lost its input: %v", got)
	}
	form.submit("retry", "kind", "a b").want(400, `"a b"`, "secret")
	form.submit("retry", "priority", "10", "text", "secret").want(400, "riority", "secret")
	form.submit("retry", "text", `"`+strings.Repeat("x", queue.DefaultMaxPayload-1)+`"`).want(400, "1048577 bytes", "xxxx")
	form.submit("retry", "text", `{"to":"secret"}`, "to", "letters").want(200, "Edited and retried the job.")
	if j := c.job("letters", id); j.State != queue.Waiting || j.Priority != 7 || string(j.Payload) != `{"to":"secret"}` || len(j.Errors) != 1 {
		t.Errorf("the job is %+v", j)
	}
	c.until("/audit", "edited job "+id, "new payload, new priority 7, new queue letters", "retried job "+id).without("secret")
	c.get("/queues/letters/jobs/"+id+"/edit").submit("save", "text", "{broken", "not_json", "yes").want(400, "is not JSON")

	form = c.get("/queues/mail/jobs/" + c.put(1, "mail", "send", "plain") + "/edit")
	form = form.submit("save", "text", "{broken").want(400, "not valid JSON", "Store it although")
	form.submit("save", "not_json", "yes").want(200, "Edited the job.", "{broken")
}

func TestAFormWhoseJobHasChangedKeepsItsInput(t *testing.T) {
	t.Parallel()
	c := newSite(t).withNotices()
	id := c.put(1, "mail", "send", "first")
	form := c.get("/queues/mail/jobs/" + id + "/edit")
	must(c.jobs.Edit(t.Context(), "mail", id, queue.Edit{Kind: "theirs", Payload: []byte("second")}))
	form.submit("copy").want(409, "The job has changed meanwhile.")
	again := form.submit("save", "text", "mine").want(409, "The job has changed meanwhile.", "Stored payload", "second")
	if got := string(c.job("mail", id).Payload); got != "second" {
		t.Errorf("the refused form has stored %q", got)
	}
	again.submit("save").want(200, "Edited the job.")
	if j := c.job("mail", id); j.Kind != "theirs" || string(j.Payload) != "mine" {
		t.Errorf("the job has kind %s and payload %q, want theirs and mine", j.Kind, j.Payload)
	}

	form = c.get("/queues/mail/jobs/" + id + "/edit")
	must(c.jobs.Edit(t.Context(), "mail", id, queue.Edit{Queue: "web"}))
	form.submit("save", "text", "typed").want(200, "Edited the job.", "typed")
	form = c.get("/queues/web/jobs/" + id + "/edit")
	must(c.jobs.Edit(t.Context(), "web", id, queue.Edit{Queue: "mail"}))
	must(c.jobs.Remove(t.Context(), "mail", id, false))
	form.submit("save", "text", "again").want(404, "as a new job").submit("new").want(200, "Enqueued this job.", "<h1>theirs", "again")
}

func TestAFormThatIsSentTwiceEnqueuesOneJob(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	form := c.get("/jobs/new?kind=echo").want(200, "Enqueue a test job")
	job := form.submit("new", "text", `"hello"`).want(200, "Enqueued this job.").address
	c.until(job, "Result", "Run again")
	if again := form.submit("new", "text", `"hello"`).want(200, "was sent before").address; again != job {
		t.Errorf("the repeat leads to %s, want %s", again, job)
	}
	form.submit("new", "text", `"other"`).want(200, "Enqueued this job.")
	form = c.get(job+"/edit").want(200, "Copy echo").without("Save")
	form.submit("copy").want(200, "Enqueued this job.")
	form.submit("copy").want(200, "was sent before")
	c.awaitJobs("default", queue.Completed, 3)
	if n := must(c.jobs.Queue(t.Context(), "default")).Totals.Enqueued; n != 3 {
		t.Errorf("%d jobs were enqueued, want 3", n)
	}

	id := c.addJobs(1, "send", "", queue.JobOptions{Queue: "mail", Unique: "ada"})[0]
	form = c.get("/queues/mail/jobs/" + id + "/edit")
	form.submit("copy").want(409, "job "+id+" holds the unique key")
	rival := c.addJobs(1, "other", "", queue.JobOptions{Queue: "mail", Unique: "ada"})[0]
	form = form.submit("save", "kind", "other").want(409, "Another job holds its unique key")
	must(c.jobs.Remove(t.Context(), "mail", rival, false))
	form.submit("copy").want(200, "Enqueued this job.", "<h1>other")
	form.submit("copy").want(200, "was sent before")
}

func TestTheFormObeysRolesAndQueues(t *testing.T) {
	t.Parallel()
	c := newSite(t).withNotices()
	id := c.addJobs(1, "send", "secret", queue.JobOptions{Queue: "mail", ID: "a", Delay: time.Hour})[0]
	job := "/queues/mail/jobs/" + id
	edit, test := c.get(job+"/edit"), c.get("/jobs/new?queue=mail&kind=send")
	as := func(p page, other client) page {
		p.c = other
		return p
	}
	for _, name := range []string{"read", "payload", "operate"} {
		c.as(name).get(job).want(200).without("/edit")
		c.as(name).get(job + "/edit").want(403)
		c.as(name).get("/jobs/new").want(403)
		c.as(name).post("/jobs/edit", "all", "yes").want(403)
		c.as(name).post("/jobs/move", "all", "yes").want(403)
		as(test, c.as(name)).submit("new").want(403)
		for _, button := range []string{"save", "retry", "copy", "new"} {
			as(edit, c.as(name)).submit(button, "kind", "other").want(403).without("secret")
		}
	}
	for _, button := range []string{"save", "copy", "new"} {
		as(edit, c.as("mail")).submit(button, "to", "other").want(403, "may not use queue other", "secret")
	}
	c.as("mail").post("/jobs/edit", "all", "yes").confirm("set_queue", "other").want(403, "may not use queue other")

	producer := c.withRoles(dashboard.Read, dashboard.Enqueue)
	as(edit, producer).submit("copy").want(403)
	as(test, producer).submit("new").want(200, "Enqueued this job.")
	copier := c.withRoles(dashboard.Read, dashboard.Enqueue, dashboard.Payload)
	copier.get(job+"/edit").want(200, "Copy send").without("Save").submit("copy").want(200, "Enqueued this job.")
	as(edit, copier).submit("save", "kind", "other").want(403, "lacks the role operate")
	if j := c.job("mail", id); j.Kind != "send" {
		t.Errorf("the job has the kind %s", j.Kind)
	}

	edit.submit("save", "to", "hidden").want(200, "Edited the job.")
	c.until(job, "was moved to queue hidden", `href="/queues/hidden/jobs/a"`).want(404)
	for _, path := range []string{"", "/edit", "/payload"} {
		c.as("mail").get(job+path).want(404).without("queue hidden", "queues/hidden")
	}
}

// withRoles returns a client of a mounted dashboard whose user has these roles.
func (c client) withRoles(roles ...dashboard.Role) client {
	h := must(dashboard.Mount(c.jobs, dashboard.MountOptions{Authorize: func(*http.Request) dashboard.User {
		return dashboard.User{Name: "ada", Roles: roles}
	}}))
	server := httptest.NewServer(h)
	c.t.Cleanup(func() { h.Close(); server.Close() })
	c.url = server.URL
	return c
}
