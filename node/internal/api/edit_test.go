package api_test

import (
	"strings"
	"sync"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store"
)

func TestAnEditNeedsBothRolesAndBothQueues(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.addOrder("mail", "j", "private")
	for _, path := range []string{"jobs/j/edit", "jobs/j/copy", "waiting/edit"} {
		call := "POST /v1/queues/mail/" + path
		for _, token := range []string{"operate", "payload", "read", "enqueue"} {
			c.as(token).do(call, `{"set_kind":"b"}`).want(403, "it needs operate and payload")
		}
		c.as("mail").do(call, `{"set_queue":"web"}`).want(403, "queue web")
		c.do(call, `{"set_queue":""}`).want(422, "body.set_queue")
	}
	c.do("GET /v1/queues/mail/jobs/j", "").want(200, `"kind":"a"`)
}

func TestNoCallFollowsAJobIntoAQueueThatItsTokenLacks(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("POST /v1/queues/mail/jobs", `{"kind":"echo","id":"j","await":true,"delay":"1h","payload":"private"}`).want(201)
	const job, moved = " /v1/queues/mail/jobs/j", "j was moved to another queue"
	var wait sync.WaitGroup
	wait.Go(func() { c.as("mail").do("GET"+job+"?wait=60s", "").want(404, moved) })
	c.until("GET /metrics", `kelpie_http_token_last_used_timestamp_seconds{token="mail"}`)
	c.do("POST"+job+"/edit", `{"set_queue":"default"}`).want(200)
	for call, body := range map[string]string{
		"GET" + job: "", "DELETE" + job: "", "POST" + job + "/cancel": "", "POST" + job + "/retry": "", "POST" + job + "/copy": "{}",
		"POST" + job + "/reschedule": `{"delay":"0s"}`, "POST" + job + "/edit": `{"set_priority":1}`, "POST" + job + "/signals/go": "true",
	} {
		c.as("mail").do(call, body).want(404, moved)
	}
	c.do("POST"+job+"/reschedule", `{"delay":"0s"}`).want(200, `"queue":"default"`)
	c.do("GET"+job+"?wait=60s", "").want(200, `"result":"private"`)
	wait.Wait()
}

func TestAJobIsEditedAndCopied(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.addOrder("mial", "j", "private")
	const payload = `{"id": 9007199254740993, "text":"<b>secret"}`
	c.do("POST /v1/queues/mial/jobs/j/edit", `{}`).want(422, "empty")
	c.do("POST /v1/queues/mial/jobs/j/edit", `{"set_queue":"mail","set_payload":`+payload+`}`).want(200, `"queue":"mail","state":"waiting"`)
	c.do("GET /v1/queues/mial/jobs/j", "").want(200, `"queue":"mail"`)
	copied := c.do("POST /v1/queues/mail/jobs/j/copy", `{"set_priority":9}`).want(201).field("id")
	c.do("GET /v1/jobs/"+copied, "").want(200, payload, `"priority":9`, "acme")
	c.do("POST /v1/queues/mail/unfinished/edit", `{"kind":"a","set_kind":"b"}`).want(200, `"jobs":2`)
	c.do("POST /v1/queues/mail/unfinished/edit", `{"kind":"a","set_kind":"b","expect":2}`).want(200, `"done":2`)
	c.do("POST /v1/queues/mail/waiting/edit", `{"set_payload":1}`).want(422)
	log := must(store.Of(c.jobs).AuditLog(t.Context(), store.MaxAuditEntries))
	if len(log) != 3 || log[2].Detail != "new payload, new queue mail" || !strings.HasPrefix(log[1].Detail, "as "+copied) {
		t.Errorf("the audit log has %+v", log)
	}
}

func TestARepeatedEnqueueFindsItsEditedJob(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const job = `{"kind":"old","payload":1,"idempotency_key":"k"}`
	id := c.do("POST /v1/queues/mail/jobs", job).want(201).field("id")
	for _, edit := range []string{`{"set_kind":"new"}`, `{"set_queue":"web"}`} {
		c.do("POST /v1/queues/mail/jobs/"+id+"/edit", edit).want(200)
		c.do("POST /v1/queues/mail/jobs", job).want(200, id)
	}
}

func TestDelayedJobsRunNow(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("POST /v1/jobs?queue=mail", strings.Repeat(`{"kind":"a","delay":"4h"}`+"\n", 3)).want(200)
	const call = "POST /v1/queues/mail/delayed/reschedule"
	c.do(call, `{"expect":3}`).want(422, "delay and at")
	c.do(call, `{"failed":"yes","delay":"0s"}`).want(200, `"jobs":0`)
	c.do(call, `{"failed":"no","delay":"0s","expect":3}`).want(200, `"done":3`)
	c.do("GET /v1/queues/mail/jobs?state=delayed", "").want(200, `"jobs":[]`)
}

func TestARepeatedMoveFindsItsJobAndNoOther(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	for _, job := range []string{`{"kind":"a"}`, `{"kind":"a","id":"chosen"}`} {
		id := c.do("POST /v1/queues/mial/jobs", job).want(201).field("id")
		for range 2 {
			c.do("POST /v1/queues/mial/jobs/"+id+"/edit", `{"set_queue":"mail","set_kind":"b"}`).want(200, `"queue":"mail"`)
		}
	}
	c.do("POST /v1/queues/mail/jobs", `{"kind":"a","id":"other"}`).want(201)
	c.do("POST /v1/queues/mial/jobs/other/edit", `{"set_queue":"mail","set_kind":"b"}`).want(404)
}
