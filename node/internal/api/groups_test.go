package api_test

import (
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	enqueueMail = "POST /v1/queues/mail/jobs"
	mailGroups  = " /v1/queues/mail/groups"
)

func TestJobsAndSchedulesKeepTheirGroup(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const ordered, key = `"group":"t1","order":"strict"`, "Idempotency-Key"
	id := c.do(enqueueMail, `{"kind":"a",`+ordered+`}`, key, "k").want(201).field("id")
	c.do("GET /v1/jobs/"+id, "").want(200, ordered)
	c.do(enqueueMail, `{"kind":"a",`+ordered+`}`, key, "k").want(200, id).without("differs")
	c.do(enqueueMail, `{"kind":"a","group":"t2"}`, key, "k").want(200, id, `"differs":true`)
	c.do(enqueueMail, `{"kind":"a","group":"a b","order":"fifo"}`).want(422, "body.group", "without space", "body.order", "strict or skip-dead")
	c.do(enqueueMail, `{"kind":"a","group":""}`).want(422, "body.group")
	c.do(enqueueMail, `{"kind":"a","order":"strict"}`).want(422, "order strict: the job needs a group")

	const hook = `"kind":"webhook","queue":"mail","group":"host:","payload":{"url":"https://Shop.example:8443/a"}`
	c.do("POST /v1/jobs?queue=mail", `{"kind":"a","group":"t2"}`+"\n"+`{"kind":"a"}`+"\n{"+hook+"}").want(200, `"stored":3`)
	for _, group := range []string{"t1", "t2", "host:shop.example:8443"} {
		if got := c.do("GET /v1/queues/mail/jobs?group="+group, "").want(200).fields("group"); !slices.Equal(got, []string{group}) {
			t.Errorf("the jobs of %s have the groups %q", group, got)
		}
	}
	c.do("GET /v1/queues/mail/jobs?group=-", "").want(200, `"kind":"a"`).without(`"group"`)
	c.do("GET /v1/queues/mail/jobs?group=a+b", "").want(422, "query.group", "without space")
	c.do("GET"+mailGroups, "").want(200, `"unsorted":4`)
	c.do("POST /v1/queues/mail/waiting/remove", `{"group":"t2","expect":1}`).want(200, `"done":1`)
	c.do("GET /v1/audit", "").want(200, "waiting, group t2")

	c.do("PUT /v1/schedules/s", `{"cron":"@yearly","kind":"a","queue":"mail",`+ordered+`}`).want(200, ordered)
	c.do("GET "+c.do("POST /v1/schedules/s/run", "").want(201).header.Get("Location"), "").want(200, ordered)
	c.do("PUT /v1/schedules/s", `{"cron":"@yearly",`+hook+`}`).want(200, `"group":"host:shop.example:8443"`)
	c.do("PUT /v1/schedules/s", `{"cron":"@yearly","kind":"a","group":"a b"}`).want(422, "body.group")
	c.do("PUT /v1/schedules/s", `{"cron":"@yearly","kind":"a","order":"strict"}`).want(422, "needs a group")
}

func TestAChangeOfLimitsIsCheckedAsAWhole(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const patchQueue, patchGroup = "PATCH /v1/queues/mail", "PATCH" + mailGroups + "/t1"
	c.do(patchGroup, `{"limit":1}`).want(404)
	c.do("GET"+mailGroups, "").want(404)
	c.do(enqueueMail, `{"kind":"a"}`).want(201)
	for _, tt := range [][]string{
		{patchQueue, `{}`, "give paused, limit, rate"},
		{patchQueue, `{"paused":true,"limit":3,"rate":"5/s","group_rate":"fast"}`, "body.group_rate", "must be like 50/s"},
		{patchQueue, `{"limit":3,"rate":""}`, "body.rate"},
		{patchQueue, `{"limit":3,"group_active":-1}`, "body.group_active", ">= 0"},
		{patchGroup, `{"paused":null}`, "give limit, rate"},
		{patchGroup, `{"paused":true,"limit":3,"rate":"1/2d"}`, "body.rate", "1 a day to 100000 a second"},
		{patchGroup, `{"paused":true,"weight":0}`, "body.weight", ">= 1"},
		{patchGroup, `{"reset":true,"limit":3}`, "body.reset"},
		{patchGroup + "%20x", `{"limit":3}`, "path.group", "without space"},
	} {
		c.do(tt[0], tt[1]).want(422, tt[2:]...)
	}
	c.do("GET /v1/queues/mail", "").want(200, `"paused":false,"limit":0`).without("rate")
	c.do("GET"+mailGroups, "").want(200, `"groups":[]`)
	c.do("GET /v1/audit", "").want(200, `"entries":[]`)

	const rates = `"rate":"100/m,burst=20","group_active":5,"group_rate":"5/10s"`
	c.do(patchQueue, "{"+rates+"}").want(200, rates)
	c.do("GET /v1/queues/mail", "").want(200, rates)
	c.do(patchGroup, `{"limit":0,"weight":4,"paused":true}`).want(200, `"state":"paused"`, `"limit":0,"rate":"5/10s","weight":4,"paused":true`)
	c.do(patchGroup, `{"rate":"7/s"}`).want(200, `"limit":0,"rate":"7/s","weight":4,"paused":true`)
	c.do(patchGroup, `{"reset":true,"paused":false}`).want(200, `"state":"idle"`, `"limit":5,"rate":"5/10s","weight":1,"paused":false`)
	c.do(patchQueue, `{"rate":"0","group_active":0}`).want(200, `"active":0,"group_rate":"5/10s"}`)
	log := c.do("GET /v1/audit", "").want(200, `"target":"t1"`, "rate 100/m,burst=20", "group active 5, group rate 5/10s", "active 0, weight 4")
	if got := strings.Join(log.fields("action"), ","); got != "limit,resume group,reset group,limit group,limit group,pause group,limit" {
		t.Errorf("the audit log has %s", got)
	}
}

func TestPagesHaveAllGroupsWithAnyName(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	c := newSite(t).start("n1")
	c.do(enqueueMail, `{"kind":"a"}`).want(201)
	want := []string{"a/b", "/a/", "50%", "%2F", "a?b#c", ".", "..", "-", "a+b,c"}
	for _, name := range want {
		path := mailGroups + "/" + strings.ReplaceAll(url.PathEscape(name), ".", "%2E")
		c.do("PATCH"+path, `{"weight":2}`).want(200)
		c.do("GET"+path, "").want(200, `"group":"`+name+`"`, `"weight":2`)
	}
	for i := range 300 {
		want = append(want, fmt.Sprint(i, strings.Repeat("x", 70))) // Redis scans a hash of short fields at once
		check(t, c.jobs.Groups("mail").Limit(t.Context(), want[len(want)-1], queue.GroupLimit{Weight: new(2)}))
	}
	page := c.do("GET"+mailGroups, "").want(200, `"next":"`)
	got := page.fields("group")
	for page.field("next") != "" {
		page = c.do("GET"+mailGroups+"?cursor="+page.field("next"), "").want(200)
		got = append(got, page.fields("group")...)
	}
	slices.Sort(got)
	if slices.Sort(want); !slices.Equal(slices.Compact(got), want) {
		t.Errorf("the pages have %d of %d groups: %.20q", len(got), len(want), got)
	}
	c.do("GET"+mailGroups+"?cursor=x", "").want(422, "query.cursor")
}

func TestAWorkerHoldsItsGroupAtAnyNode(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	a, b := s.startGateway("a"), s.startGateway("b")
	for _, tt := range []struct {
		at             client
		group, outcome string
	}{{a, "here", "completed"}, {b, "there", "completed"}, {b, "failed", "failed"}, {a, "back", "released"}} {
		job, group := `{"kind":"a","group":"`+tt.group+`"}`, mailGroups+"/"+tt.group
		a.do(enqueueMail, job).want(201)
		lease := a.do("POST /v1/lease", leaseMail).want(200, `"group":"`+tt.group+`"`).field("lease")
		next := "GET /v1/jobs/" + a.do(enqueueMail, job).field("id")
		tt.at.do("POST /v1/lease/settle", entry(lease, `,"outcome":"dead","hold_group":"soon"`)).want(422, "body[0].hold_group")
		tt.at.do("POST /v1/lease/settle", entry(lease, `,"outcome":"`+tt.outcome+`","hold_group":"2d"`)).want(200, `"ok"`)
		a.do("POST /v1/lease", `{"queues":["mail"]}`).want(200, "[]")
		a.do("GET"+group, "").want(200, `"state":"held"`, `"until":"2`)
		a.do(next, "").want(200, `"held_back":"Group `+tt.group+` is on hold until 2`)
	}
	b.do("PATCH"+mailGroups+"/here", `{"paused":false}`).want(200, `"until":null`)
	a.do("POST /v1/lease", leaseMail).want(200, `"group":"here"`)
}

func TestAWaitingJobSaysWhatHoldsItBack(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	const group, second = mailGroups + "/t1", "GET /v1/jobs/second"
	for _, id := range []string{"first", "second"} {
		c.do(enqueueMail, `{"kind":"a","group":"t1","order":"strict","id":"`+id+`"}`).want(201)
	}
	c.do(second, "").want(200).without("held_back")
	lease := c.do("POST /v1/lease", leaseMail).want(200, `"id":"first"`, `"order":"strict"`).field("lease")
	c.do(second, "").want(200, "Group t1 runs in order, and job first has not ended yet.")
	c.do("POST /v1/lease/settle", entry(lease, `,"outcome":"dead"`)).want(200)
	c.do(second, "").want(200, "Group t1 is blocked: job first is dead.")
	c.do("GET"+group, "").want(200, `"state":"blocked","waiting":1,"active":0`, `"head":"first"`)
	c.do("GET /v1/dead/groups?group=t1", "").want(200, `"jobs":1`)
	c.do("GET /v1/dead/groups?group=t2", "").want(200, `"groups":[]`)
	c.do("PATCH"+group, `{"paused":true,"rate":"1/h"}`).want(200)
	c.do("DELETE /v1/queues/mail/jobs/first", "").want(204)
	c.do(second, "").want(200, "Group t1 is paused.")

	for _, tt := range [][]string{
		{"t2", mailGroups + "/t2", `{"limit":1}`, "Group t2 has reached its limit of active jobs (1)."},
		{"t3", mailGroups + "/t3", `{"rate":"1/h"}`, "Group t3 has reached its rate of 1/h."},
		{"t4", " /v1/queues/mail", `{"rate":"1/d"}`, "Queue mail starts its jobs at a rate of 1/d."},
	} {
		c.do("PATCH"+tt[1], tt[2]).want(200)
		c.do(enqueueMail, `{"kind":"a","group":"`+tt[0]+`"}`).want(201)
		id := c.do(enqueueMail, `{"kind":"a","group":"`+tt[0]+`"}`).field("id")
		c.do("POST /v1/lease", leaseMail).want(200, `"group":"`+tt[0]+`"`)
		c.until("GET /v1/jobs/"+id, tt[3])
	}
	c.until("GET /v1/queues/mail", `"throttled":4`)
}

func TestTheLargestGroupsAndAPartOfAName(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	for _, group := range []string{"a-1", "b-1", "b-1", "b-1", "B-2", "B-2"} {
		c.do(enqueueMail, `{"kind":"a","group":"`+group+`"}`).want(201)
	}
	for query, want := range map[string]string{"largest=2": "b-1 B-2", "name=b-": "b-1 B-2", "name=-1&largest=5": "b-1 a-1", "name=x": ""} {
		if got := c.do("GET"+mailGroups+"?"+query, "").want(200, `"groups":[`, `"next":null`).fields("group"); strings.Join(got, " ") != want {
			t.Errorf("%s lists %q, want %s", query, got, want)
		}
	}
	c.do("GET"+mailGroups+"?largest=1", "").want(200, `"waiting":0,"unsorted":3`, `"more":true`)
	c.do("GET"+mailGroups+"?largest=0", "").want(422, "query.largest", "1 to 1000")
	c.do("GET"+mailGroups+"?largest=1&cursor=7", "").want(422, "query.cursor")
}
