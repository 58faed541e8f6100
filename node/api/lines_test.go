package api_test

import (
	"fmt"
	"strings"
	"testing"
)

func TestAPollOfAHostListsItsPausedLines(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	wantHeader := func(queue, want string) {
		t.Helper()
		if got := c.do("POST /v1/lease", `{"queues":["`+queue+`"]}`).want(200).header.Get("Kelpie-Paused"); got != want {
			t.Errorf("a poll of %s lists %q, want %q", queue, got, want)
		}
	}
	pause := func(kind, host string) {
		c.do("PUT /v1/schedules/"+kind+"."+host, `{"cron":"@yearly","kind":"`+kind+`","queue":"kelpie.cron.`+host+`"}`).want(200)
		c.do("POST /v1/schedules/"+kind+"."+host+"/pause", "").want(200)
	}
	wantHeader("kelpie.cron.db1", "[]")
	pause("b", "db1")
	pause("a", "db1")
	pause("c", "db2")
	wantHeader("kelpie.cron.db1", `["a","b"]`)
	wantHeader("mail", "")
	c.do("POST /v1/schedules/a.db1/resume", "").want(200)
	wantHeader("kelpie.cron.db1", `["b"]`)

	c.do("PATCH /v1/queues/kelpie.cron.db1", `{"paused":true,"create":true}`).want(200)
	wantHeader("kelpie.cron.db1", `["*"]`)
	for n := range 35 { // their names take more than 3 KB
		pause(fmt.Sprint(strings.Repeat("x", 90), n), "db2")
	}
	wantHeader("kelpie.cron.db2", `["*"]`)
}

func TestAHostReportsARunWithoutAJob(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("PUT /v1/schedules/a.db1", `{"cron":"@yearly","kind":"a","queue":"kelpie.cron.db1","expect":"auto","overlap":"skip"}`).want(200)
	const report, poll = "POST /v1/schedules/a.db1/report", `{"queues":["kelpie.cron.db1"],"wait":"30s","lease":"1h"}`
	c.do(report+"?tick=2020-01-01T00:00:00Z", "").want(409, "Idempotency-Key")
	id := c.do(report+"?tick=2020-01-01T00:00:00Z", "", "Idempotency-Key", "k").want(201, `"id":"ran-`).field("id")
	c.do(report+"?tick=2020-01-01T00:00:00Z", "", "Idempotency-Key", "k").want(200, id)
	job := c.do("POST /v1/lease", poll).want(200, id)
	if strings.Contains(job.body, `"again"`) {
		t.Errorf("a report counts as a person's job: %s", job.body)
	}
	c.do(report, `{"job":"`+id+`","took_ms":90000,"started_by_host":true,"runs":["2020-01-01T00:00:00Z"]}`).want(202, `"active":["`+id+`"]`)
	c.do("POST /v1/lease/settle", `[{"lease":"`+job.field("lease")+`","outcome":"completed"}]`).want(200)
	c.do("GET /v1/schedules/a.db1", "").want(200, `"duration_ms":90000,"started_by_host":true`)

	c.do("POST /v1/schedules/a.db1/run?tick=2020-01-01T00:00:00Z", "").want(201)
	c.do("POST /v1/lease", poll).want(200, `"again":true`)

	c.do(report, `{"handled":[{"first":"2020-01-01T00:00:00Z","last":"2021-01-01T00:00:00Z"}]}`).want(202)
	c.do(report, `{"handled":[{"first":"2020-01-01T00:00:00Z","last":"2099-01-01T00:00:00Z"}]}`).want(409, "sweeper")
	c.do(report, `{"handled":[{"first":"2021-01-01T00:00:00Z","last":"2020-01-01T00:00:00Z"}]}`).want(422, "first tick before its last")
	c.do("PUT /v1/schedules/plain", `{"cron":"@yearly","kind":"a"}`).want(200)
	c.do("POST /v1/schedules/plain/report", `{}`).want(409, "a host's line")
}
