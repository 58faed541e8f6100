package api_test

import (
	"fmt"
	"strings"
	"testing"
)

const signalJ = "POST /v1/queues/mail/jobs/j/signals/"

func (c client) leaseMail() string {
	return c.do("POST /v1/lease", leaseMail).want(200, `"attempt":1`).field("lease")
}

func (c client) load(lease string) answer {
	return c.do("POST /v1/lease/saved", `{"lease":"`+lease+`"}`)
}

func (c client) save(lease string, number int, name, value string) answer {
	return c.do("POST /v1/lease/saved", fmt.Sprintf(`{"lease":%q,"number":%d,"name":%q,"value":%s}`, lease, number, name, value))
}

func (c client) settleAs(lease, outcome string) {
	c.t.Helper()
	c.do("POST /v1/lease/settle", entry(lease, `,"outcome":`+outcome)).want(200, `"ok"`)
}

func TestAWorkerSavesAtAnyNode(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	a, b := s.startGateway("a"), s.startGateway("b").as("work")
	a.do("POST /v1/queues/mail/jobs", `{"kind":"send","id":"j"}`).want(201)
	old := a.leaseMail()
	b.load(old).want(200, `{"status":"ok","saved":{},"signals":[],"waits":[]}`)
	b.save(old, 1, "page", "1").want(200, `{"status":"ok","new":true}`)
	for range 2 { // a repeat gets the same answer
		a.save(old, 2, "page", "{\n\"n\": 9007199254740993}").want(200, `"new":true`)
	}
	b.save(old, 1, "page", "1").want(200) // a late copy
	b.save(old, 3, "none", "null").want(200, `"new":true`)
	b.save(old, 4, "none", "null").want(200, `"new":false`)
	b.settleAs(old, `"released","interrupted":true`)
	a.do("GET /v1/jobs/j", "").want(200, "stopped after saving a new value")

	now := a.leaseMail()
	b.save(old, 5, "page", "0").want(409, `{"status":"lost"}`)
	b.load(old).want(409, `{"status":"lost"}`)
	b.load(now).want(200, `"saved":{"none":null,"page":{"n":9007199254740993}}`)
	a.do("POST /v1/queues/mail/jobs/j/cancel", "")
	b.save(now, 1, "page", "0").want(200, `"status":"cancelled"`)
}

func TestBadSavesNameTheirFaults(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	c.do("POST /v1/queues/other/jobs", `{"kind":"send","id":"j"}`).want(201)
	c.do("POST /v1/queues/other/jobs/j/signals/go", "").want(200)
	lease := c.do("POST /v1/lease", `{"queues":["other"],"wait":"30s","lease":"1h"}`).field("lease")
	c.as("mail").load(lease).want(403, "queue other")
	c.as("mail").do("POST /v1/queues/other/jobs/j/signals/go", "").want(403, "queue other")
	c.load("17").want(422, "body.lease")
	c.save(lease, 0, "a", "1").want(422, "number")
	c.save(lease, -1, "a", "1").want(422, "number")
	c.save(lease, 1, "", "1").want(422, "name")
	c.save(lease, 1, "a b", "1").want(422, "a b")
	c.save(lease, 1, "go", "1").want(422, "both a value and a signal")
	c.save(lease, 1, "a", `"`+strings.Repeat("x", 64<<10)+`"`).want(413, "64 KiB")
	c.do("POST /v1/lease/saved", `{"lease":"`+lease+`","number":1,"name":"a"}`).want(422, "a save needs")
	c.load(lease).want(200, `"saved":{"go":true},"signals":["go"]`)
}

func TestAWorkerWaitsForASignal(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	c.do(signalJ+"go", "").want(404, "not-found", `"id":"j"`)
	c.do("POST /v1/queues/mail/jobs", `{"kind":"send","id":"j"}`).want(201)
	c.settleAs(c.leaseMail(), `"snoozed","after":"72h","signal":"go"`)
	c.do(signalJ+"go", "null").want(422, "null")
	c.do(signalJ+"go", `"`+strings.Repeat("x", 64<<10)+`"`).want(413, "64 KiB")
	c.do(signalJ+"a%20b", "").want(422, "signal")
	c.do("GET /v1/jobs/j", "").want(200, `"state":"delayed"`, `"signal":"go"`)
	for range 2 {
		c.as("enqueue").do(signalJ+"go", `{"by": "ada"}`).want(200, `{"id":"j","queue":"mail","signal":"go"}`)
	}
	c.do(signalJ+"go", `{"by":"bob"}`).want(409, "signal-exists")

	c.settleAs(c.leaseMail(), `"snoozed","after":"1ms","signal":"late"`)
	lease := c.leaseMail()
	c.load(lease).want(200, `"saved":{"go":{"by":"ada"},"late":null},"signals":["go","late"]`)
	c.do(signalJ+"late", "").want(409, "signal-exists", "timed out")
	c.do(signalJ+"early", "").want(200)
	c.settleAs(lease, `"snoozed","after":"72h","signal":"early"`)
	c.settleAs(c.leaseMail(), `"completed"`)
	c.do(signalJ+"go", "").want(404, `"id":"j"`)
}

func TestABadWaitMakesItsJobDead(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	a, b := s.startGateway("a"), s.startGateway("b")
	for _, at := range []client{a, b} {
		for name, want := range map[string]string{"page": "both a value and a signal", "a b": "wait: name"} {
			id := a.do("POST /v1/queues/mail/jobs", `{"kind":"send"}`).field("id")
			lease := a.leaseMail()
			b.save(lease, 1, "page", "1").want(200)
			at.settleAs(lease, `"snoozed","after":"72h","signal":"`+name+`"`)
			a.do("GET /v1/jobs/"+id, "").want(200, `"state":"dead"`, want)
		}
	}
}
