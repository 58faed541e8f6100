package dashboard_test

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func (s *site) addJobs(n int, kind, payload string, o queue.JobOptions) (ids []string) {
	for _, r := range s.jobs.EnqueueMany(s.t.Context(), slices.Repeat([]queue.Request{{Kind: kind, Payload: []byte(payload), JobOptions: o}}, n)) {
		check(s.t, r.Err)
		ids = append(ids, r.ID)
	}
	return ids
}

func (s *site) awaitJobs(name string, state queue.State, n int64) {
	s.t.Helper()
	redistest.Eventually(s.t, fmt.Sprint(n, " jobs are ", state, " in ", name), func() bool {
		return must(s.jobs.Count(s.t.Context(), name, state, queue.Filter{})) == n
	})
}

// matches returns the first group of each match in the HTML.
func (p page) matches(pattern string) (all []string) {
	for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(p.body, -1) {
		all = append(all, html.UnescapeString(m[1]))
	}
	return all
}

// listed returns the ids on all pages of a list.
func (c client) listed(address string) (ids []string) {
	for next := []string{address}; next != nil; {
		var p page
		redistest.Eventually(c.t, "the jobs are read", func() bool {
			p = c.get(next[0] + "&wait=yes").want(200)
			return p.lacks("Still reading the jobs.")
		})
		ids, next = append(ids, p.matches(`name="job" value="[^/]*/([^"]*)"`)...), p.matches(`rel="next" href="([^"]*)"`)
	}
	return ids
}

func TestJobsAreListedOnceAcrossStatesAndQueues(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.start("n1", func(c *node.Config) { c.Workers, c.Queues = 60, []node.Queue{{Name: "a"}, {Name: "z"}} })
	oldest := s.addJobs(1, "hold", "", queue.JobOptions{Queue: "z"})
	s.awaitJobs("z", queue.Active, 1)
	active := append(oldest, s.addJobs(54, "hold", "", queue.JobOptions{Queue: "a"})...)
	s.awaitJobs("a", queue.Active, 54)
	mail := s.addJobs(45, "send", "", queue.JobOptions{Queue: "mail"})
	other := s.addJobs(60, "other", "", queue.JobOptions{Queue: "other"})
	delayed := s.addJobs(1, "send", "", queue.JobOptions{Queue: "a", Delay: time.Hour})
	c.until("/jobs?state=dead", "All 161", "Active 55", "No job matches.")
	for query, want := range map[string][]string{
		"": slices.Concat(active, mail, other, delayed), "state=waiting": slices.Concat(mail, other), "queue=mail": mail,
		"kind=send&since=1h": slices.Concat(mail, delayed), "node=n1": active, "node=n2": nil, "error=x": nil,
	} {
		if got := c.listed("/jobs?" + query); !slices.Equal(got, want) {
			t.Errorf("%q lists %d jobs, want %d in order:\n%v\n%v", query, len(got), len(want), got, want)
		}
	}
	if got := c.as("mail").listed("/jobs?"); !slices.Equal(got, mail) {
		t.Errorf("the token for mail sees %d jobs, want its 45", len(got))
	}
	c.until("/queues/mail/jobs/"+mail[0], "no node serves its queue")
	c.until("/jobs?queue=typo&wait=yes", "There is no queue typo.")
	for _, query := range []string{"state=gone", "kind=a+b", "queue={}", "since=soon", "cause=1", "cursor=9~a~", "cursor=1~mail~!"} {
		c.get("/jobs?wait=yes&"+query).want(400, "must")
	}
	c.post("/jobs/cancel?node=n2", "all", "yes").want(409)
	c.post("/jobs/cancel?node=n1", "all", "yes").want(200, "55 active jobs in 2 queues, on node n1")
}

func TestJobActionsAskAndObeyTokens(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.start("n1")
	mail := s.addJobs(10, "send", "secret", queue.JobOptions{Queue: "mail"})
	other := s.addJobs(3, "send", "", queue.JobOptions{Queue: "other"})
	job := "/queues/mail/jobs/" + mail[0]
	c.as("payload").get(job).want(200, "secret")
	c.as("read").get(job).want(200, "role payload").without("secret", "/jobs/cancel")
	c.as("read").get(job + "/payload").want(403)
	for _, action := range []string{"/jobs/retry", "/jobs/cancel", "/jobs/remove", job + "/run"} {
		c.as("read").post(action, "all", "yes").want(403)
	}
	c.as("mail").get("/queues/other/jobs/" + other[0]).want(403)
	c.as("mail").post("/jobs/remove", "job", "other/"+other[0]).want(403)
	c.post("/jobs/remove").want(409, "Select some jobs")
	c.post("/jobs/retry", "job", "mail/"+mail[0]).want(409, "Only dead jobs")
	c.post("/jobs/cancel", "job", "mail/"+mail[0], "job", "other/"+other[0], "back", job).confirm().want(200, "Cancelled 2 jobs.", "has ended")
	c.get(job).want(404, "has ended")

	asked := c.as("mail").post("/jobs/remove", "all", "yes", "back", "/jobs").want(200, "9 waiting jobs in queue mail")
	s.addJobs(5, "send", "", queue.JobOptions{Queue: "mail"})
	asked.confirm().want(200, "More jobs match now", "Remove 14 jobs?").confirm().want(200, "Removed 14 jobs.")
	s.awaitJobs("mail", queue.Waiting, 0)
	s.awaitJobs("other", queue.Waiting, 2)
	if acts := must(store.Of(s.jobs).AuditLog(t.Context(), 10)); len(acts) != 3 || acts[0].Who != "mail" || acts[0].What != "remove" || acts[0].Count != 14 {
		t.Errorf("audit log: %+v", acts)
	}

	asked = c.post("/jobs/remove", "all", "yes", "queue", "other", "back", "/jobs").want(200, "Remove 2 jobs?")
	for at := must(store.Of(s.jobs).Now(t.Context())); must(store.Of(s.jobs).Now(t.Context())).Sub(at) < 2*time.Millisecond; {
	}
	must(s.jobs.Cancel(t.Context(), "other", other[1]))
	s.addJobs(1, "send", "", queue.JobOptions{Queue: "other"})
	asked.confirm().want(200, "Removed 1 of 2 jobs", "since the question")
}

func TestDeadJobsOfOneCauseAreRetried(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.start("n1")
	s.addJobs(120, "fail", "disk 7 is full", queue.JobOptions{})
	for i := range 51 {
		s.addJobs(1, "fail", "rare "+strings.Repeat("x", i+1), queue.JobOptions{})
	}
	retry := c.until("/dead", "171 dead jobs, 52 causes", "120 in the last hour", "Next page").matches(`action="(/jobs/retry[^"]*)"`)[0]
	c.until("/dead?page=99", "rare", "Previous page").without("is full", "Next page")
	c.until("/dead?error=DISK", "120 dead jobs, 1 cause").without("rare")
	c.as("mail").until("/dead", "No dead jobs").without("is full")
	c.until("/", "120 jobs of kind fail died in default: “disk 7 is full”").without("An example")
	c.until(strings.Replace(retry, "/retry", "", 1), "with one cause. An example of the error is “disk 7 is full”.").without("retention")
	check(t, s.jobs.Pause(t.Context(), "default"))
	asked := c.post(retry, "all", "yes", "back", "/dead").want(200, "Retry 120 jobs?", "disk # is full")
	asked.confirm("limit", "0").want(400, "1 or more")
	asked.confirm("limit", "3").want(200, "Retried 3 jobs.")
	asked.confirm("limit", "120").want(200, "Retried 117 of 120 jobs")
	s.awaitJobs("default", queue.Waiting, 120)
	c.until("/dead", "51 dead jobs, 51 causes")
}

func TestARetryCanBeSpreadAndGetAPriority(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.start("n1")
	s.addJobs(3, "fail", "disk 7 is full", queue.JobOptions{})
	s.awaitJobs("default", queue.Dead, 3)
	check(t, s.jobs.Pause(t.Context(), "default"))
	asked := c.post("/jobs/retry?state=dead", "all", "yes").want(200, "Retry 3 jobs?", "Spread over", "Priority")
	asked.confirm("over", "soon").want(400, "Over", "must be a duration")
	asked.confirm("priority", "10").want(400, "Priority", "0 to 9")
	asked.confirm("over", "3h", "priority", "1").want(200, "Retried 3 jobs. The starts are spread over 3 h. The priority is now 1.")
	s.awaitJobs("default", queue.Delayed, 2)
}

func TestHostileJobsAreShownSafely(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.start("n1")
	const markup = "</pre><script>alert(1)</script>\u202e"
	payloads := map[string]string{
		`"><script>?#%2F`: markup + "\x00\x1b\xff",
		"..":              `{"` + markup + `":["` + markup + `"]}`,
		"/":               strings.Repeat("[", 9000) + strings.Repeat("]", 9000),
		"a//b/../c":       `"` + strings.Repeat("<", 60_000) + `"`,
		".":               strings.Repeat("'\xff", 1<<19),
	}
	for id, payload := range payloads {
		s.addJobs(1, "fail", payload, queue.JobOptions{ID: id})
		s.addJobs(1, "echo", payload[:min(len(payload), 60_002)], queue.JobOptions{Retention: time.Hour, Unique: markup + id})
	}
	safe := func(p page) page {
		if len(p.body) > 300_000 || !utf8.ValidString(p.body) || strings.Contains(p.body, "<script>") {
			t.Errorf("%s has too many bytes (%d), invalid UTF-8 or a script", p.address, len(p.body))
		}
		return p.want(200).without("\u202e", "\x00", "\x1b")
	}
	safe(c.until("/dead", "5 dead jobs, 5 causes", `\u202e`))
	c.until("/jobs?state=delayed", "Completed 5")
	links := safe(c.until("/jobs?wait=yes", "10 jobs.")).matches(`href="(/queues/default/jobs/[^"]*)"`)
	for _, address := range links {
		safe(c.get(address)).want(200, "Timeline", "Attempts", "Raw")
		id := strings.TrimSpace(must(url.PathUnescape(strings.TrimPrefix(address, "/queues/default/jobs/"))))
		if raw := c.get(address + "/payload"); raw.body == payloads[id] && raw.header.Get("Content-Type") == "application/octet-stream" {
			delete(payloads, id)
		}
	}
	for id := range payloads {
		t.Errorf("no link leads to the exact payload of job %s", id)
	}
}
