package api_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/joboutput"
	"github.com/kelpiehq/kelpie/internal/store"
)

// nextRead returns the query that continues after an answer.
func (a answer) nextRead() string {
	var at struct{ Fence, Next int64 }
	check(a.t, json.Unmarshal([]byte(a.body), &at))
	return fmt.Sprintf("?fence=%d&from=%d&wait=30s", at.Fence, at.Next)
}

func (c client) write(lease string, offset int, text string) answer {
	c.t.Helper()
	return c.as("work").do("POST /v1/lease/output", entry(lease, fmt.Sprintf(`,"offset":%d,"text":%s`, offset, must(json.Marshal(text)))))
}

func TestACallerFollowsAnOutputThroughAnotherNode(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	a, caller := s.startGateway("a"), s.startGateway("b").as("enqueue")
	const read = "GET /v1/queues/mail/jobs/j/output"
	caller.do("POST /v1/queues/mail/jobs", `{"kind":"send","id":"j","await":true}`).want(201)
	at := caller.do(read, "").want(200, `"state":"waiting"`, `"text":""`)

	first := a.do("POST /v1/lease", leaseMail).field("lease")
	var follower sync.WaitGroup
	follower.Go(func() { at = caller.do(read+at.nextRead(), "").want(200, `"offset":0,"text":"Grüße","next":7`) })
	for range 2 {
		a.write(first, 0, "Grüße").want(200, `"ok"`)
	}
	follower.Wait()
	a.write(first, 100, "after a gap").want(200)
	caller.do(read, "").want(200, `"text":"Grüße"`, `"more":true`)
	at = caller.do(read+at.nextRead(), "").want(200, `"offset":100,"text":"after a gap"`).want(200)

	a.do("POST /v1/lease/settle", entry(first, `,"outcome":"failed","error":"no","after":"0s"`)).want(200)
	second := a.do("POST /v1/lease", leaseMail).field("lease")
	a.write(first, 111, "zombie").want(409, `"lost"`)
	a.write(second, 0, "anew").want(200)
	at = caller.do(read+at.nextRead(), "").want(200, `"offset":0,"text":"anew"`)
	follower.Go(func() { caller.do(read+at.nextRead(), "").want(200, `"state":"completed"`, `"text":""`) })
	a.do("POST /v1/lease/settle", entry(second, `,"outcome":"completed"`)).want(200)
	follower.Wait()
}

func TestTheRoleEnqueueReadsOnlyWhatAnAwaitedHandlerWrote(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c := s.startGateway("a")
	c.do("POST /v1/queues/mail/jobs", `{"kind":"send","id":"plain"}`).want(201)
	c.write(c.do("POST /v1/lease", leaseMail).field("lease"), 0, "secret").want(200)
	c.do("POST /v1/queues/mail/jobs", `{"kind":"send","id":"program","await":true}`).want(201)
	claim := must(must(jobrun.NewSession(store.Of(s.jobs), "vm2-1")).Fetch(t.Context(), "mail", jobrun.Fetch{Want: 1})).Claims[0]
	streams := store.OutputWrite{ID: claim.ID, Token: claim.Token(), IsProgram: true, Piece: joboutput.Piece{Text: []byte("secret")}}
	must(store.Of(s.jobs).WriteOutput(t.Context(), "mail", []store.OutputWrite{streams}))

	for id, status := range map[string]int{"plain": 403, "program": 200} {
		read := "GET /v1/queues/mail/jobs/" + id + "/output"
		c.as("enqueue").do(read, "").want(status).without("secret")
		c.as("work").do(read, "").want(403).without("secret")
		c.as("read").do(read, "").want(200, "secret")
	}
	c.do("GET /v1/queues/mail/jobs/nosuch/output", "").want(404, `"id":"nosuch"`)
	c.do("GET /v1/queues/mail/jobs/plain/output?from=-1", "").want(422, "from")
}

func TestOneCallTakesAllThatAnAttemptKeeps(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	c.do("POST /v1/queues/mail/jobs", `{"kind":"send","id":"j"}`).want(201)
	c.write(c.do("POST /v1/lease", leaseMail).field("lease"), 0, strings.Repeat("\x01", 300_000)).want(200, `"ok"`)
	head := c.do("GET /v1/queues/mail/jobs/j/output", "").want(200, `"next":64000`, `"more":true`)
	c.do("GET /v1/queues/mail/jobs/j/output"+head.nextRead(), "").want(200, `"offset":108000`, `"next":300000`).without("more")
}
