package api_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

func (s *site) addOrder(name, id, payload string) {
	meta := queue.MetaOf(map[string]string{"tenant": "acme, inc", "note": "\u202e\u009b"})
	must(s.jobs.Enqueue(s.t.Context(), queue.Request{Kind: "a", Payload: []byte(payload), JobOptions: queue.JobOptions{Queue: name, ID: id, Meta: meta}}))
}

func TestASearchReadsAllQueuesOfTheCaller(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	var hits []string
	for _, name := range []string{"a", "mail", "z"} {
		c.do("POST /v1/jobs?queue="+name, `{"kind":"a","payload":4712}`).want(200)
		hits = append(hits, c.do("POST /v1/jobs?queue="+name, strings.Repeat(`{"kind":"a","payload":4711}`+"\n", 40)).want(200).fields("id")...)
	}
	for query, want := range map[string][]string{"": hits, "&queues=z,a": slices.Concat(hits[:40], hits[80:]), "&state=dead": nil} {
		if got := c.pages("GET /v1/jobs?payload=4711"+query, "id"); !slices.Equal(got, want) {
			t.Errorf("%q finds %d jobs, want %d", query, len(got), len(want))
		}
	}
	if got := c.as("mail").pages("GET /v1/jobs?payload=4711", "id"); !slices.Equal(got, hits[40:80]) {
		t.Errorf("a token for one queue finds %d jobs, want 40", len(got))
	}
	c.as("mail").do("GET /v1/jobs?payload=4711&queues=a", "").want(403)
	c.do("GET /v1/jobs?queues=none", "").want(404)
	c.do("GET /v1/jobs?cursor=a", "").want(422, "query.cursor")

	c.addOrder("web", "odd", "<b>\x1b\xff\u202e")
	c.do("GET /v1/queues/web/jobs?meta=tenant=acme,+inc&meta=note=%E2%80%AE%C2%9B", "").
		want(200, `"payload_start":"<b>\\x1b\\xff\\u202e","meta":{"note":"\u202e\u009b","tenant":"acme, inc"}`)
	c.do("GET /v1/queues/web/jobs?meta=tenant=acme,+inc&meta=note=", "").want(200, `"jobs":[]`)
}

func TestOnlyTheRolePayloadSearchesOrSeesData(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.addOrder("mail", "j", "private")
	for _, path := range []string{"jobs", "queues/mail/jobs", "jobs/j"} {
		c.do("GET /v1/"+path, "").want(200, "acme")
		c.as("read").do("GET /v1/"+path, "").want(200, `"id":"j"`).without("private", "acme", "tenant")
	}
	for _, path := range []string{"jobs", "queues/mail/jobs", "dead/groups"} {
		c.as("read").do("GET /v1/"+path+"?payload=priv", "").want(403, "role payload")
		c.as("read").do("GET /v1/"+path+"?meta=a=b", "").want(403, "role payload")
	}
	for _, action := range []string{"waiting/cancel", "waiting/remove", "dead/retry"} {
		c.as("operate").do("POST /v1/queues/mail/"+action, `{"PAYLOAD":"priv"}`).want(403, "role payload")
		c.as("operate").do("POST /v1/queues/mail/"+action, `{"meta":["a=b"],"expect":1}`).want(403, "role payload")
	}
	c.do("POST /v1/queues/mail/waiting/cancel", `{"payload":"private","meta":["tenant=acme, inc"],"expect":1}`).want(200, `"done":1`)
	if log := must(store.Of(c.jobs).AuditLog(t.Context(), store.MaxAuditEntries)); len(log) != 1 || log[0].Detail != "waiting, payload (hidden), meta (hidden)" {
		t.Errorf("the audit log has %+v", log)
	}
}

func TestAnActionWithASearchNeverTakesOtherJobs(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const remove = "POST /v1/queues/mail/waiting/remove"
	for _, id := range []string{"first", "second"} {
		c.addOrder("mail", id, "4711")
	}
	for _, empty := range []string{`"payload":""`, `"payload":null`, `"meta":[]`, `"meta":null`, `"meta":[""]`, `"meta":["a"]`, `"meta":["=a"]`} {
		c.do(remove, `{`+empty+`,"expect":2}`).want(422)
	}
	for _, query := range []string{"payload=", "meta=", "payload=a&payload=b", "meta=a=1&meta=a=2", "payload=" + strings.Repeat("a", 257)} {
		c.do("GET /v1/jobs?"+query, "").want(422)
	}
	counted := c.do(remove, `{"payload":"4711"}`).want(200, `"jobs":2`).field("counted")
	c.do("DELETE /v1/queues/mail/jobs/first", "").want(204)
	c.addOrder("mail", "later", "4711")
	c.do(remove, `{"payload":"4711","expect":2,"counted":"`+counted+`"}`).want(200, `"done":1`)
	c.do("GET /v1/jobs/later", "").want(200, `"waiting"`)
}
