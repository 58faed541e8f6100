package api_test

import (
	"fmt"
	"strings"
	"testing"
	"time"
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

// After an outage, the host's report of a success can arrive before a busy sweeper has reached that tick. The
// sweeper will still note the tick as a gap, so the host must send its handled ticks again.
func TestHandledTicksWaitForTheSweeperEvenAfterASuccess(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("PUT /v1/schedules/a.db1", `{"cron":"@yearly","kind":"a","queue":"kelpie.cron.db1","expect":"auto"}`).want(200)
	tick := time.Now().Add(time.Millisecond).Format(time.RFC3339Nano) // after the schedule was made, and before the success
	id := c.do("POST /v1/schedules/a.db1/run", "").want(201).field("id")
	job := c.do("POST /v1/lease", `{"queues":["kelpie.cron.db1"],"wait":"30s","lease":"1h"}`).want(200, id)
	c.do("POST /v1/lease/settle", `[{"lease":"`+job.field("lease")+`","outcome":"completed"}]`).want(200)

	c.do("POST /v1/schedules/a.db1/report", `{"handled":[{"first":"`+tick+`","last":"`+tick+`"}]}`).want(409, "sweeper")
}

func TestNoOtherJobGetsIntoTheGroupOfALine(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("PUT /v1/schedules/backup.db1", `{"cron":"@yearly","kind":"backup","queue":"kelpie.cron.db1","group":"backup","order":"skip-dead"}`).want(200)
	c.do("PUT /v1/schedules/report", `{"cron":"@yearly","kind":"report","queue":"kelpie.cron"}`).want(200)
	const job, why = `"kind":"other","group":"backup"`, "belongs to the line of a crontab"
	c.do("POST /v1/queues/kelpie.cron.db1/jobs", `{`+job+`,"order":"skip-dead"}`).want(409, why, "kelpie schedules run backup.db1")
	c.do("POST /v1/queues/kelpie.cron/jobs", `{"kind":"other","group":"report"}`).want(409, why)
	c.do("POST /v1/jobs?queue=kelpie.cron.db1", `{`+job+`}`).want(409, why)
	c.do("POST /v1/flows", `{"step":"a","queue":"kelpie.cron.db1",`+job+`}`).want(409, why)
	id := c.do("POST /v1/queues/mail/jobs", `{`+job+`}`).want(201).field("id")
	c.do("POST /v1/queues/mail/jobs/"+id+"/copy", `{"set_queue":"kelpie.cron.db1"}`).want(409, why)

	c.do("POST /v1/queues/kelpie.cron.x/jobs", `{`+job+`}`).want(201) // an application may have such a queue
	c.do("POST /v1/schedules/backup.db1/run", "").want(201)
}

func TestARepeatedPollOfAnAgentGetsTheOpenLeasesAgain(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	poll := func(queue, wait, key string) answer {
		return c.do("POST /v1/lease", `{"queues":["`+queue+`"],"durable":true,"lease":"1h","wait":"`+wait+`"}`, "Idempotency-Key", key).want(200)
	}
	for _, queue := range []string{"kelpie.cron.db1", "mail"} {
		c.do("POST /v1/queues/"+queue+"/jobs", `{"kind":"a"}`).want(201)
	}
	poll("mail", "30s", "k")
	poll("mail", "0s", "k").without("lease")
	lease := poll("kelpie.cron.db1", "30s", "k").field("lease")
	poll("kelpie.cron.db1", "0s", "other").without("lease")
	poll("kelpie.cron.db1", "0s", "k").want(200, lease)
	c.do("POST /v1/lease/settle", `[{"lease":"`+lease+`","outcome":"completed"}]`).want(200)
	poll("kelpie.cron.db1", "0s", "k").without("lease")

	ended := make(chan answer)
	go func() { ended <- poll("kelpie.cron.db2", "1m", "waits") }()
	c.until("GET /v1/nodes", "kelpie.cron.db2")
	poll("kelpie.cron.db2", "0s", "waits")
	c.do("POST /v1/queues/kelpie.cron.db2/jobs", `{"kind":"a"}`).want(201)
	(<-ended).without("lease")
}

func TestOnlyTheRolePayloadSeesTheCommandOfALine(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("PUT /v1/schedules/a.db1", `{"cron":"@yearly","kind":"a","queue":"kelpie.cron.db1","payload":"P=s3cr3t dump"}`).want(200)
	for _, call := range []string{"GET /v1/schedules", "GET /v1/schedules/a.db1"} {
		c.do(call, "").want(200, `"host":"db1","command":"P=s3cr3t dump"`)
		c.as("read").do(call, "").want(200, `"host":"db1"`).without("s3cr3t")
	}
}
