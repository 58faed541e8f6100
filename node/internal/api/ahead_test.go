package api_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
)

func TestLeaseAheadWithManyKindsAndACrash(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	c.do("POST /v1/lease", `{"queues":["mail"],"max":3,"ahead":3,"wait":"1m"}`).want(200, "[]")
	c.do("POST /v1/lease", `{"queues":["mail"],"max":3,"ahead":4}`).want(422, "body.ahead")
	once := c.do("POST /v1/queues/mail/jobs", `{"kind":"k999","max_attempts":1}`).field("id")
	c.do("POST /v1/jobs?queue=mail", strings.Repeat(`{"kind":"k0"}`+"\n", 10)).want(200)
	var kinds []string
	for i := range 1000 {
		kinds = append(kinds, fmt.Sprintf(`"k%d"`, i))
	}
	poll := `{"queues":["mail"],"lease":"1h","max":50,"ahead":49,"kinds":[` + strings.Join(kinds, ",") + `]}`
	c.do("POST /v1/lease/settle", entry(c.do("POST /v1/lease", leaseMail).field("lease"), `,"outcome":"released"`)).want(200, `"ok"`)
	jobs := c.do("POST /v1/lease", poll).want(200, once)
	leases := jobs.fields("lease")
	if len(leases) != 6 {
		t.Fatalf("%d jobs, want one for the slot and half of the others", len(leases))
	}
	for _, lease := range leases[:2] {
		c.do("POST /v1/lease/settle", entry(lease, `,"outcome":"crashed","error":"signal 9"`)).want(200, `"ok"`)
	}
	c.do("GET /v1/jobs/"+once, "").want(200, `"state":"dead"`, `"reason":"stalled"`, "signal 9")
	c.do("GET /v1/jobs/"+jobs.fields("id")[1], "").want(200, `"state":"waiting"`, "signal 9, no attempt spent")
}

func TestLeaseSaysWhyJobsWait(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("a")
	for name, tt := range map[string]struct{ job, call, body, want string }{
		"empty":  {"", "", "", " "},
		"pause":  {"", "PATCH /v1/queues/Q", `{"paused":true}`, "3 pause"},
		"limit":  {"", "PATCH /v1/queues/Q", `{"limit":1}`, "2 limit"},
		"rate":   {"", "PATCH /v1/queues/Q", `{"rate":"1/h"}`, "2 rate"},
		"tenant": {`,"group":"g"`, "PATCH /v1/queues/Q/groups/g", `{"rate":"1/h"}`, "2 rate"},
		"groups": {`,"group":"g","order":"strict"`, "", "", "2 groups"},
		"kinds":  {"", "", "", "3 kinds"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			kind := "a"
			if name == "kinds" {
				kind = "b"
			}
			c.do("POST /v1/jobs?queue="+name, strings.Repeat(`{"kind":"`+kind+`"`+tt.job+"}\n", 3)).want(200)
			if tt.call != "" {
				c.do(strings.Replace(tt.call, "Q", name, 1), tt.body).want(200)
			}
			poll := `{"queues":["` + name + `","unused"],"kinds":["a"],"max":3,"lease":"1h","wait":`
			c.do("POST /v1/lease", poll+`"0s"}`).want(200)
			cause := func(wait string) string {
				header := c.do("POST /v1/lease", poll+wait).want(200, "[]").header
				return header.Get("Kelpie-Waiting") + " " + header.Get("Kelpie-Held-By")
			}
			if got := cause(`"0s"}`); got != tt.want {
				t.Errorf("%q, want %q", got, tt.want)
			}
			// After a wait the node leaves out the headers if Redis is slow.
			redistest.Eventually(t, "the same after a wait", func() bool { return cause(`"1s"}`) == tt.want })
		})
	}
}

func TestALineWithItsOwnKeyIsASingleEnqueue(t *testing.T) {
	t.Parallel()
	admin := newSite(t).startGateway("a")
	c := admin.as("mail")
	line := func(key, fields string) string { return `{"idempotency_key":"` + key + `",` + fields + "}\n" }
	const many = "POST /v1/jobs?queue=mail"
	first := c.do("POST /v1/queues/mail/jobs", `{"kind":"a","payload":1}`, "Idempotency-Key", "k1").want(201).field("id")
	c.do("POST /v1/queues/mail/jobs", line("k1", `"kind":"a","payload":1`)).want(200, first)
	second := c.do(many, `{"kind":"a","id":"mine"}`+"\n"+line("k2", `"kind":"a","unique":"u"`), "Idempotency-Key", "other").want(200, `"stored":2`).fields("id")[1]
	c.do("POST /v1/queues/mail/jobs", `{"kind":"a","unique":"u"}`, "Idempotency-Key", "k2").want(200, second, `"duplicate":true`)
	for body, want := range map[string][]string{
		line("k1", `"kind":"a","payload":1`):   {first, `"replayed":true}`},
		line("k1", `"kind":"a","payload":2`):   {first, `"replayed":true,"differs":true}`},
		line("k1", `"kind":"b"`):               {`{"line":1,"error":`, `"status":422,"type":"/problems/bad-input"`},
		line("k3", `"kind":"a","unique":"u"`):  {second, `"duplicate":true}`},
		line("k4", `"kind":"a","id":"mine"`):   {`"id":"mine"`, `"status":409,"type":"/problems/job-exists","state":"waiting"`},
		line("k5", `"kind":"webhook"`):         {`"warning":`, `"failed":0`},
		line("k6", `"kind":"a","queue":"bar"`): {`"status":403`},
	} {
		c.do(many, body).want(200, want...)
	}
	c.do(many, line("", `"kind":"a"`)).want(422, "idempotency_key")

	const strict = `"kind":"a","group":"g","order":"strict"`
	c.do(many, line("s1", strict+`,"delay":"soon"`)+line("s2", strict)+"{"+strict+"}\n").want(200, `"stored":2,"failed":1`).without("stops_group")
	c.do(many, "{"+strict+`,"delay":"soon"}`+"\n"+line("s3", strict)+"{"+strict+"}\n").want(200, `{"line":2,"id":"k-`, `"stored":1,"failed":2`)
	admin.do("PATCH /v1/queues/mail", `{"capacity":1}`).want(200)
	c.do(many, line("s4", strict)+line("s2", strict)).
		want(200, `{"line":1,"error":`, `"queue_full":true,"status":429,"type":"/problems/queue-full"`, `"replayed":true`, `"stored":1,"failed":1`)
}
