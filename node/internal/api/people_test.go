package api_test

import (
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store"
)

func TestTheRoleRetryChangesNothingElse(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	support, job := c.as("retry"), " /v1/queues/mail/jobs/j"
	die := func() {
		c.do("POST /v1/lease/settle", entry(c.do("POST /v1/lease", leaseMail).field("lease"), `,"outcome":"dead","error":"no"`)).want(200)
	}
	c.do("POST /v1/queues/mail/jobs", `{"kind":"send","id":"j"}`).want(201)
	die()
	for _, call := range []string{"DELETE" + job, "POST" + job + "/copy", "POST" + job + "/edit", "POST" + job + "/retry?priority=9", "POST" + job + "/retry?from_start=true"} {
		support.do(call, "").want(403)
	}
	support.do("POST /v1/queues/mail/dead/remove", `{"expect":1}`).want(403)
	support.do("POST /v1/queues/mail/dead/retry", `{"expect":1,"priority":9}`).want(403)
	support.do("POST"+job+"/retry", "").want(200)
	die()
	support.do("POST /v1/queues/mail/dead/retry", `{"expect":1}`).want(200, `"done":1`)
	c.do("GET /v1/audit", "").want(200, `"who":"retry","action":"retry","queue":"mail","target":"j"`, `"kind":"send"`, `"job":"j"`)
}

func TestARunForAPastTickObeysOverlap(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	support, run := c.as("retry"), "POST /v1/schedules/backup/run?tick=2020-01-01T00:00:00Z"
	c.do("PUT /v1/schedules/backup", `{"cron":"@yearly","kind":"a","queue":"mail","overlap":"skip","expect":"6h"}`).want(200, `"expect":"6h`)
	c.do("PUT /v1/schedules/other", `{"cron":"@yearly","kind":"a","expect":"soon"}`).want(422, "body.expect")
	support.do(run, "").want(403, "listed")
	c.do(run, "").want(201)
	support.do(run, "").want(409)
	lease := c.do("POST /v1/lease", leaseMail).want(200, `"due_at":"2020-01-01T00:00:00`).field("lease")
	c.do("POST /v1/lease/settle", entry(lease, `,"outcome":"dead","error":"no"`)).want(200)
	id := support.do(run, "").want(201).field("id")
	c.do("GET /v1/jobs/"+id, "").want(200, `"schedule":"backup"`)
	support.do("POST /v1/schedules/backup/pause", "").want(403)
	c.do("POST /v1/schedules/backup/run?tick=2999-01-01T00:00:00Z", "").want(422)
}

func TestApplicationsCannotFlushTheAuditLog(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.startGateway("a")
	c.do("POST /v1/queues/mail/jobs", `{"kind":"send","id":"j"}`).want(201)
	c.as("operate").do("PATCH /v1/queues/mail", `{"paused":true}`).want(200)
	c.as("cancel").do("POST /v1/queues/mail/jobs/j/cancel", "").want(200)
	c.do("GET /v1/audit", "").want(200, `"who":"cancel"`, `"who":"operate"`)
	for range 1000 {
		check(t, store.Of(s.jobs).Record(t.Context(), store.AuditEntry{Who: "shop", What: store.ActionCancel, IsRoutine: true}))
	}
	c.do("GET /v1/audit?limit=2000", "").want(200, `"who":"operate"`).without(`"who":"cancel"`)
}

func TestTheUserHeaderAddsANameAndNoRight(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	const user, pause = "Kelpie-User", "PATCH /v1/queues/mail"
	for range 2 {
		c.do("POST /v1/queues/mail/jobs", `{"kind":"send"}`).want(201)
	}
	c.as("").do(pause, `{"paused":true}`, user, "operate").want(401)
	c.as("read").do(pause, `{"paused":true}`, user, "operate").want(403)
	for _, bad := range []string{"", strings.Repeat("x", 201), "a\tb", "\u202eann", "\xff"} {
		c.do(pause, `{"paused":true}`, user, bad).want(400, "bad-user")
	}
	twice := c.request(pause, strings.NewReader(`{"paused":true}`), user, "ann")
	twice.Header.Add(user, "bob")
	c.raw(twice).want(400)

	c.as("operate").do(pause, `{"paused":true}`, user, "ann@example.com").want(200)
	c.as("operate").do("POST /v1/queues/mail/waiting/cancel", `{"expect":2}`, user, "Zoë").want(200, `"done":2`)
	c.as("operate").do(pause, `{"paused":false}`).want(200)
	if got := strings.Join(c.do("GET /v1/audit", "").fields("who"), ", "); got != "operate, Zoë via operate, ann@example.com via operate" {
		t.Errorf("the log names %s", got)
	}
}
