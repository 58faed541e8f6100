package api_test

import (
	"strings"
	"testing"
)

func TestAWorkerGetsTheMetadataOfItsJob(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	const meta, key = `"meta":{"request_id":"r 1\n","tenant":"日本"}`, "Idempotency-Key"
	id := c.do(enqueueMail, `{"kind":"send","meta":{"tenant":"日本","request_id":"r 1\n"}}`, key, "k").want(201).field("id")
	c.do(enqueueMail, `{"kind":"send","meta":{"request_id":"r2"}}`, key, "k").want(200, id).without("differs")
	lease := c.do("POST /v1/lease", leaseMail).want(200, meta).field("lease")
	c.do("POST /v1/lease/settle", entry(lease, `,"outcome":"failed","error":"no","after":"1ms"`)).want(200)
	c.do("POST /v1/lease", leaseMail).want(200, meta, `"attempt":2`)

	c.do("PUT /v1/schedules/s", `{"cron":"@yearly","kind":"send","queue":"mail",`+meta+`}`).want(200, meta)
	c.as("read").do("GET /v1/schedules/s", "").want(200).without("tenant")
	c.do("POST /v1/schedules/s/run", "").want(201)
	c.do("POST /v1/lease", leaseMail).want(200, meta, `"attempt":1`)

	for value, want := range map[string]string{
		`"a=b"`:             "must be an object",
		`{"order":4711}`:    "must be a string",
		`{"a":"1","a":"2"}`: "given twice",
		`{"a b":"1"}`:       "must be 1 to 64",
		`{"a":"` + strings.Repeat("x", 257) + `"}`: "257 bytes",
	} {
		c.do("PUT /v1/schedules/s", `{"cron":"@yearly","kind":"send","meta":`+value+`}`).want(422, "body.meta")
		c.do(enqueueMail, `{"kind":"send","meta":`+value+`}`).want(422, "body.meta", want)
	}
}
