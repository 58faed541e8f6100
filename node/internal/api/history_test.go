package api_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestActionsAreInTheAuditLog(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("GET /v1/audit", "").want(200, `"entries":[]`)
	var job string
	for range 3 {
		job = " /v1/queues/mail/jobs/" + c.do("POST /v1/queues/mail/jobs", `{"kind":"a"}`).field("id")
	}
	c.do("POST"+job+"/retry", "").want(409)
	c.do("POST"+job+"/reschedule", `{"delay":"1h"}`).want(200)
	c.do("DELETE"+job, "").want(204)
	c.do("POST /v1/queues/mail/waiting/cancel", `{"kind":"a"}`).want(200)
	c.do("POST /v1/queues/mail/waiting/cancel", `{"kind":"a","expect":2}`).want(200)
	c.as("operate").do("PATCH /v1/queues/mail", `{"paused":true,"limit":3}`).want(200)
	c.do("PUT /v1/schedules/nightly", `{"cron":"@yearly","kind":"a"}`).want(200)
	c.do("POST /v1/schedules/nightly/pause", "").want(200)
	c.do("POST /v1/nodes/n1/drain", "").want(200)

	got := c.do("GET /v1/audit", "").want(200, `"who":"operate","action":"pause"`, `"jobs":2,"detail":"waiting, kind a"`).fields("action")
	if want := strings.Split("drain node,pause schedule,set schedule,pause,limit,cancel,remove,reschedule", ","); !slices.Equal(got, want) {
		t.Errorf("the log has %q, want %q", got, want)
	}
	c.do("GET /v1/queues/mail", "").want(200, `"paused_by":"operate"`)
	c.do("GET /v1/audit?queue=mail&limit=1", "").want(200, `"pause"`).without("limit", "drain")
	c.do("GET /v1/audit?limit=0", "").want(422, "must be 1 to 2000")
	c.as("mail").do("GET /v1/audit", "").want(200, "cancel").without("nightly", "n1")
	c.as("mail").do("GET /v1/audit?queue=default", "").want(403)

	space := store.Of(c.jobs)
	check(t, space.Redis.Set(t.Context(), space.Keys.Shared("acts"), "foreign", 0).Err())
	c.do("PATCH /v1/queues/mail", `{"paused":false}`).want(200, `"paused":false`)
}

func TestHistoryHasTheJobsOfANode(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := newSite(t).start("n1")
	space, ctx := store.Of(c.jobs), t.Context()
	before := must(space.Now(ctx)).Add(-time.Second)
	c.do("POST /v1/queues/default/jobs", `{"kind":"echo","payload":1}`).want(201)
	redistest.Eventually(t, "the node reports the kind", func() bool {
		_, works := must(historystore.Of(space).Worked(ctx, queue.DefaultQueue))["echo"].Since(before)
		return works
	})
	check(t, c.stop()) // its sweeper would fold too, by the real clock
	check(t, historystore.Of(space).Fold(ctx, []string{queue.DefaultQueue}, must(space.Now(ctx)).Add(time.Minute)))
	if waits := must(historystore.Of(space).History(ctx, queue.DefaultQueue)).Waited(60); slices.Max(waits[:]) != 1 {
		t.Errorf("waits %v, want one", waits)
	}
	c = c.start("n2")
	c.do("GET /v1/queues/default/history", "").want(200, `"step_ms":60000`, `"completed":1`, `"waits":[`)
	c.do("GET /v1/history?range=week", "").want(200, `"step_ms":3600000`, `"enqueued":1`).without("wait")
	c.do("GET /v1/history?range=year", "").want(422, "hour, day, week")
	c.do("GET /v1/queues/nosuch/history", "").want(404)
	c.as("mail").do("GET /v1/history", "").want(403)
}
