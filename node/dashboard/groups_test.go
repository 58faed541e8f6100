package dashboard_test

import (
	"fmt"
	"html"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const oddGroup = `<i>"a/../b%2F?c=%s&d#`

func (s *site) putInGroup(kind, group string, order queue.Order) string {
	return must(s.jobs.Enqueue(s.t.Context(), queue.Request{Kind: kind, JobOptions: queue.JobOptions{Group: group, Order: order}}))
}

// target returns the first link or button that leads to an address with this beginning.
func (p page) target(start string) string {
	p.c.t.Helper()
	m := regexp.MustCompile(`(?:href|formaction)="(` + regexp.QuoteMeta(start) + `[^"]*)"`).FindStringSubmatch(p.body)
	if m == nil {
		p.c.t.Fatalf("%s: nothing leads to %s: %.2000s", p.address, start, p.text)
	}
	return html.UnescapeString(m[1])
}

func TestABlockedGroupOnAllPages(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	head, next := c.putInGroup("fail", oddGroup, queue.OrderStrict), c.putInGroup("echo", oddGroup, queue.OrderStrict)
	other := c.putInGroup("hold", "other", "")
	c.until("/", "Group "+oddGroup+" in default is blocked.", "/jobs/"+head+`">Show job`).without(`<i>"a/../b%2F?c=%s&d#<`)
	c.until("/metrics", `kelpie_queue_blocked_groups{queue="default"} 1`, `kelpie_queue_throttled_jobs{queue="default"} 1`)
	c.until("/queues/default/jobs/"+next, "is blocked: job "+head+" is dead", "Group "+oddGroup+" Order strict")
	p := c.until("/queues/default", oddGroup+" blocked by the dead job "+head, "1 waiting job is throttled", "2 groups.", "&lt;i&gt;")
	c.until(p.target("/jobs?group="), head, next).without(other)
	c.as("read").until("/queues/default?q=OTH", "other idle", "1 group.").without("formaction", "by the dead job")
	c.get("/jobs?group=a+b").want(400, `Group "a b"`)
	c.post("/jobs/remove?all=yes&group="+url.QueryEscape(oddGroup)).want(200, "Remove 2 jobs?", "in group "+oddGroup).confirm().want(200, "Removed 2 jobs.")
}

func TestActionsOnGroups(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.putInGroup("hold", oddGroup, "")
	ask := c.post("/queues/default/limit")
	ask.confirm("limit", "9", "group_rate", "fast").want(400, `Group rate "fast"`)
	ask.confirm("limit", "0", "rate", "500/s", "group_limit", "3", "group_rate", "0").want(200, "Changed the limits of queue default.")
	p := c.until("/queues/default", "Rate: 500/s. Default of each group: 3 active.", oddGroup).without("Reset", "of 9")
	ask = c.post(p.target("/queues/default/groups/limit"))
	ask.confirm("limit", "3", "weight", "0").want(400, "from 1 to 1,000")
	ask.confirm("limit", "3", "rate", "0", "weight", "1").want(200, "No value has changed.")
	ask.confirm("limit", "3", "rate", "5/m", "weight", "4").want(200, "Changed the limits of group "+oddGroup+" in default.")
	c.post("/queues/default/limit").confirm("group_limit", "2")
	c.post(p.target("/queues/default/groups/pause")).confirm()
	p = c.until("/queues/default", oddGroup+" paused since", "2 active, 5/m, weight 4") // its limit still follows the default
	c.post(p.target("/queues/default/groups/reset")).confirm()
	c.post(p.target("/queues/default/groups/resume")).confirm()
	if g := must(c.jobs.Groups("default").Get(t.Context(), oddGroup)); g.Weight != 1 || g.Rate.Jobs != 0 || g.PausedAt != (time.Time{}) {
		t.Errorf("got %+v", g)
	}
	c.until("/audit", "all reset group "+oddGroup, "rate 5/m, weight 4", "rate 500/s, group active 3")
	c.post("/queues/default/groups/pause").want(400, "printable")
	c.as("mail").post(p.target("/queues/default/groups/resume")).want(403)
}

func TestTheListOfManyGroupsIsShortAndFindsEach(t *testing.T) {
	t.Parallel()
	c, ctx := newSite(t).withoutNode(), t.Context()
	requests := make([]queue.Request, 1100)
	for i := range requests {
		requests[i] = queue.Request{Kind: "echo", JobOptions: queue.JobOptions{Group: fmt.Sprintf("g%04d", i)}}
	}
	for _, r := range c.jobs.EnqueueMany(ctx, append(requests, requests[777], requests[777], requests[1099])) {
		check(t, r.Err)
	}
	for session := must(jobrun.NewSession(store.Of(c.jobs), "n1-a")); must(store.Of(c.jobs).Unsorted(ctx, "default")) > 0; {
		must(session.Fetch(ctx, "default", jobrun.Fetch{}))
	}
	p := c.until("/queues/default", "50 of over 1,000 groups.", "g0777 ready 3", "g1099 ready 2")
	if strings.Count(p.body, "/groups/pause") != 50 || !strings.Contains(p.target("/jobs?group="), "g0777") {
		t.Errorf("got %s", p.text)
	}
	c.until("/queues/default?q=G07", "50 of 100 groups.", "g0777 ready 3").without("g1099")
	c.until("/find?q=077", "g0777 Group in default, with 3 waiting jobs", "More groups of default")
	c.as("mail").get("/find?q=077").without("g0777", "of default")
	var last, row string // the order is random, so the last group can be one of the two larger ones
	for g, err := range c.jobs.Groups("default").All(ctx) {
		check(t, err)
		last, row = g.Name, fmt.Sprint(g.Name, " ready ", g.Waiting)
	}
	c.until("/queues/default?q="+last, row)
	c.until("/queues/default?q=g9999", "No group matches.")
	check(t, c.jobs.Groups("default").Pause(ctx, "without-jobs"))
	check(t, store.Of(c.jobs).Redis.HDel(ctx, store.Of(c.jobs).Key("default", "meta"), "check").Err()) // the next fetch counts the paused groups
	must(must(jobrun.NewSession(store.Of(c.jobs), "n1-b")).Fetch(ctx, "default", jobrun.Fetch{}))
	c.until("/queues/default", "without-jobs paused since", "51 of over 1,000 groups.")
}
