package dashboard_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// A page is tested with each of its filters. Two jobs match all filters, and for each filter one job differs from
// them in just that respect. So a count, a link, a question or an action that drops a filter gets one job too many.
func TestCountListQuestionAndActionObeyEachFilter(t *testing.T) {
	t.Parallel()
	filters := url.Values{
		"queue": {"mail"}, "kind": {"send"}, "group": {"acme"}, "error": {"disk 7"}, "since": {"10m"},
		"payload": {"4711"}, "meta": {"tenant=acme"}, "cause": {""}, "failed": {"yes"},
	}
	for _, page := range []string{"/jobs?state=dead", "/dead?"} {
		for name := range filters {
			t.Run(page[1:5]+"/"+name, func(t *testing.T) {
				t.Parallel()
				c, jobs := newSite(t).withoutNode(), map[string][]string{}
				add := func(differsIn string, n int, kind, payload, why string, o queue.JobOptions) {
					jobs[differsIn] = c.addDead(n, kind, payload, why, o)
				}
				with := func(name, group, tenant string) queue.JobOptions {
					o := tagged(name, "tenant", tenant)
					o.Group = group
					return o
				}
				usual := with("mail", "acme", "acme")
				add("", 2, "send", "4711", "disk 7 is full", usual)
				add("queue", 1, "send", "4711", "disk 7 is full", with("sms", "acme", "acme"))
				add("kind", 1, "other", "4711", "disk 7 is full", usual)
				add("group", 1, "send", "4711", "disk 7 is full", with("mail", "other", "acme"))
				add("error", 1, "send", "4711", "disk 8 is full", usual)
				add("since", 1, "send", "4711", "disk 7 is full", usual)
				add("payload", 1, "send", "12", "disk 7 is full", usual)
				add("meta", 1, "send", "4711", "disk 7 is full", with("mail", "acme", "other"))
				add("cause", 1, "send", "4711", "disk 7 is broken", usual)
				s := store.Of(c.jobs)
				check(t, s.Redis.ZIncrBy(t.Context(), s.Keys.Of("mail", "dead"), -3600_000, jobs["since"][0]).Err())
				value, spared := filters.Get(name), jobs[name]
				if name == "cause" {
					value = must(c.jobs.DeadGroups(t.Context(), queue.Filter{}, "sms")).Groups[0].Cause
					spared = slices.Concat(spared, jobs["kind"])
				}
				var want []string
				for _, ids := range jobs {
					want = append(want, slices.DeleteFunc(slices.Clone(ids), func(id string) bool { return slices.Contains(spared, id) })...)
				}
				c.until("/dead", "10 dead jobs, 4 causes")
				c.removeWhatThePageShows(page+"&wait=yes&"+name+"="+url.QueryEscape(value), want)
				c.awaitJobs("mail", queue.Dead, int64(len(slices.DeleteFunc(spared, func(id string) bool { return id == jobs["queue"][0] }))))
			})
		}
	}
}

// removeWhatThePageShows presses each button Remove of a page. The counts, the lists, the questions and the notices
// must all agree with want.
func (c client) removeWhatThePageShows(address string, want []string) {
	c.t.Helper()
	p := c.get(address)
	if strings.HasPrefix(p.address, "/dead") {
		p = c.until(address, fmt.Sprint(len(want), " dead jobs"))
	}
	counts, lists := p.matches(`<span class="many">(\d+)`), p.matches(`<h3><a href="([^"]*)"`)
	if counts == nil {
		counts, lists = p.matches(`Select all (\d+) that match`), []string{address}
	} else {
		c.sameJobs("the link to the list", c.listed(p.button("List these jobs")), want)
	}
	var listed []string
	buttons := p.matches(`formaction="([^"]*)"[^>]*>Remove<`)
	for i, count := range counts {
		ids := c.listed(lists[i])
		listed = append(listed, ids...)
		if fmt.Sprint(len(ids)) != count {
			c.t.Errorf("%s counts %s jobs, and lists %d", address, count, len(ids))
		}
		c.post(buttons[i], "all", "yes").want(200, "Remove "+count+" job").confirm().want(200, "Removed "+count+" job")
	}
	c.sameJobs("the lists", listed, want)
}

func (c client) sameJobs(what string, got, want []string) {
	c.t.Helper()
	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
		c.t.Errorf("%s: %d jobs %v, want %d jobs %v", what, len(got), got, len(want), want)
	}
}

func TestFiltersOfOpenJobsReachTheAction(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.start("n1")
	held := s.addJobs(2, "hold", "", queue.JobOptions{})
	s.addJobs(3, "send", "", queue.JobOptions{Queue: "mail"})
	planned := s.addJobs(2, "send", "", queue.JobOptions{Queue: "mail", Delay: time.Hour})
	s.addDead(1, "send", "", "refused", queue.JobOptions{Queue: "sms"})
	c.until("/jobs", "Active 2", "Waiting 3", "Delayed 2", "Dead 1")
	c.until("/dead?node=n1", "No dead job matches")
	c.until("/dead?failed=no", "No dead job matches")
	c.until("/jobs?state=waiting&wait=yes", ">Cancel<").without("Retry")

	p := c.until("/jobs?node=n1&wait=yes", "Select all 2 that match", held[0]).without("Retry", "Remove<")
	c.post(p.button("Cancel"), "all", "yes").want(200, "Cancel 2 jobs?").confirm().want(200, "Cancelled 2 jobs.")
	c.removeWhatThePageShows("/jobs?state=delayed&failed=no&wait=yes", planned)
	s.awaitJobs("mail", queue.Waiting, 3)
}

func TestASearchShowsWhatHasMatched(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	long := strings.Repeat("x", 500)
	c.addJobs(1, "send", `{"note":"`+long+`","order":4711,"to":"M\u00fcller"}`, queue.JobOptions{Queue: "mail"})
	c.addJobs(1, "send", `{"order": 4711, "to": "Ada"}`, queue.JobOptions{Queue: "mail"})
	c.addDead(1, "send", "", "sync has failed\n"+long+" Quota exceeded\nretrying", queue.JobOptions{Queue: "sms"})
	c.until("/jobs", "Waiting 2", "Dead 1")
	search := func(text string) page { return c.get("/jobs?payload=" + url.QueryEscape(text)) }
	search(`"order": 4711`).want(200, "2 jobs.", "<mark>&#34;order&#34;:4711</mark>", "<mark>&#34;order&#34;: 4711</mark>")
	search(`  "order": 4711,   "to": "Ada" }`).want(200, "1 job.")
	search("Müller").want(200, "<mark>Müller</mark>")
	search("müller").want(200, "No job matches. Upper and lower case count")
	c.get("/jobs?error=quota&wait=yes").want(200, "xx <mark>Quota</mark> exceeded")
}

// A search of the queue "mail" takes so many calls that the cache would keep its result for long. On a busy machine
// the page ends before that search does. So the new job goes to the queue "alerts", which is searched first.
func TestAReloadSearchesAgain(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.put(1, "alerts", "send", "order")
	c.addJobs(20_000, "send", "order", queue.JobOptions{Queue: "mail"})
	c.until("/jobs", "Waiting 20,001")
	c.get("/jobs?payload=4711").want(200, "No job matches")
	id := c.put(1, "alerts", "send", "order 4711")
	time.Sleep(400 * time.Millisecond) // no value is read more often
	c.get("/jobs?payload=4711").want(200, id)
}
