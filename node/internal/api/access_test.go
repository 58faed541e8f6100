package api_test

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/node"
)

func TestAnUpgradeOpensNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	all := append(s.start("n1").samples(), sample{call: "GET /"}, sample{call: "GET /docs"}, sample{call: "GET /openapi.json"}, sample{call: "GET /problems/api-off"})
	closed := s.start("closed", func(c *node.Config) { c.HTTPTokens = "" })
	open := s.start("open", func(c *node.Config) { c.HTTPTokens, c.HTTPOpen = "", true }).as("")
	for _, one := range all {
		closed.do(one.call, one.body).want(404, "api-off", "kelpie token new")
		open.do(one.call, one.body, "X-Forwarded-For", "192.0.2.1").want(401)
	}
	closed.as("").do("GET /livez", "").want(200)
	closed.as("").do("GET /metrics", "").want(200).without("kelpie_http_requests_total")
	open.do("POST /v1/jobs", `{"kind":"a"}`).want(200)
	open.do("POST /v1/jobs", `{"kind":"a"}`, "Origin", "https://example.org").want(403, "--http-origins")
}

func TestATokenSeesAndChangesOnlyItsQueues(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1", func(c *node.Config) { c.Queues = []node.Queue{{Name: "hidden"}} })
	mail := c.as("mail")
	c.do("POST /v1/jobs?queue=hidden", `{"kind":"fail","id":"both"}`+"\n"+`{"kind":"hold","id":"other"}`).want(200)
	c.do("PUT /v1/schedules/theirs", `{"cron":"@every 24h","kind":"a","queue":"hidden"}`).want(200)
	c.until("GET /v1/dead/groups", "hidden")
	look := func() {
		for _, path := range []string{"queues", "queues?sort=trouble", "dead/groups", "schedules", "nodes"} {
			c.do("GET /v1/"+path, "").want(200, "hidden")
			mail.do("GET /v1/"+path, "").want(200).without("hidden", "theirs", `"fail"`)
		}
	}
	look() // while none of its queues exists
	mail.do("POST /v1/jobs", `{"kind":"a","queue":"hidden"}`+"\n"+`{"kind":"a"}`+"\n"+`{"kind":"a","queue":"mail","id":"both"}`).
		want(200, "may not use queue hidden", "may not use queue default", `{"stored":1,"failed":2}`)
	look()
	mail.do("POST /v1/jobs?queue=hidden", `{"kind":"a"}`).want(403)
	mail.do("POST /v1/queues/mail/jobs", `{"kind":"a","queue":"hidden"}`).want(422)
	mail.do("GET /v1/jobs/both", "").want(200, `"queue":"mail"`)
	mail.do("GET /v1/jobs/other", "").want(404)
	mail.do("GET /v1/dead/groups?queues=mail,hidden", "").want(403)
	mail.do("GET /v1/events?queues=hidden", "").want(403)
	for _, call := range []string{"GET %s", "DELETE %s", "POST %s/run", "POST %s/run-missed", "POST %s/pause", "POST %s/resume"} {
		mail.do(fmt.Sprintf(call, "/v1/schedules/theirs"), "").want(404).without("hidden")
	}
	mail.do("PUT /v1/schedules/theirs", `{"cron":"@every 24h","kind":"a","queue":"mail"}`).want(403).without("hidden")
	mail.do("PUT /v1/schedules/mine", `{"cron":"@every 24h","kind":"a","queue":"hidden"}`).want(403)
	c.do("GET /v1/queues/hidden", "").want(200, `"enqueued":2`)

	theirs, mine := c.events("?what=ended&queues=hidden"), mail.events("?what=counts,nodes,ended")
	theirs.untilAnEndIn("hidden")
	mine.untilAnEndIn("mail")
	theirs.untilAnEndIn("hidden")
	mine.untilAnEndIn("mail")
	mine.until("event: counts", "event: nodes").without("hidden")
	theirs.until().without("mail", "counts")
}

func TestATokenSeesFailingKindsOnlyInItsQueues(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	info := must(json.Marshal(nodestore.NodeInfo{
		Name:           "n2",
		Breakers:       []nodestore.BreakerInfo{{Kind: "hidden-a", Queue: "hidden"}, {Kind: "mail-a", Queue: "mail"}},
		LongJobs:       []nodestore.LongJobsInfo{{Kind: "hidden-b", Queue: "hidden"}, {Kind: "mail-b", Queue: "mail"}},
		NeverCompleted: []nodestore.NeverCompletedInfo{{Kind: "hidden-c", Queue: "hidden"}, {Kind: "mail-c", Queue: "mail"}},
		Pulled:         map[string][]string{"hidden": {"a"}},
		PullWorkers: []nodestore.PullWorkersInfo{
			{Queues: []string{"hidden"}, Workers: []nodestore.PullWorkerInfo{{Name: "hidden-d"}}},
			{Queues: []string{"hidden", "mail"}, Kinds: []string{"hidden-e"}, Workers: []nodestore.PullWorkerInfo{{Name: "mail-d"}}},
		},
	}))
	must(store.Of(c.jobs).Heartbeat(t.Context(), store.Heartbeat{Session: "n2-a", Info: info}))
	c.until("GET /v1/nodes", `"n2"`)
	c.as("mail").do("GET /v1/nodes", "").want(200, "mail-a", "mail-b", "mail-c", "mail-d").without("hidden")
	c.do("GET /v1/nodes", "").want(200, "hidden-a", "hidden-b", "hidden-c", "hidden-d", "hidden-e")
}

func TestRolesHidePayloadsAndSessions(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("POST /v1/jobs", `{"kind":"hold","id":"j","payload":"private"}`).want(200)
	c.do("PUT /v1/schedules/s", `{"cron":"@every 24h","kind":"a","payload":"private"}`).want(200)
	session := c.until("GET /v1/jobs/j", `"active"`).want(200, "private").field("session")
	for path, secret := range map[string]string{"jobs/j": session, "queues/default/jobs": session, "nodes": session, "sweeper": session, "schedules/s": "private"} {
		c.until("GET /v1/"+path, secret)
		c.as("read").do("GET /v1/"+path, "").want(200).without(session, "private")
	}
	c.as("read").events("").until("event: nodes").without(session)
	c.as("enqueue").do("GET /v1/jobs/j", "").want(200, `{"id":"j","queue":"default","state":"active"}`)
}

func TestAProducerLearnsTheReasonAndMayCancel(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("POST /v1/jobs", `{"kind":"fail","id":"dead","payload":"private"}`+"\n"+`{"kind":"a","id":"later","delay":"1h"}`).want(200)
	c.as("enqueue").until("GET /v1/jobs/dead", `"state":"dead"`).want(200, `"reason":"refused"`).without("private")
	c.as("cancel").do("POST /v1/queues/default/delayed/cancel", `{"expect":1}`).want(403)
	c.as("cancel").do("POST /v1/queues/default/jobs/later/cancel", "").want(200, `"state":"cancelled"`)
}

func TestEnqueueAndCancelTogetherMayReschedule(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	secret, line := access.NewToken(access.Caller{Name: "web", Roles: []access.Role{access.Enqueue, access.Cancel}, Queues: []string{"mail"}})
	check(t, os.WriteFile(s.tokenFile, []byte(string(must(os.ReadFile(s.tokenFile)))+"\n"+line), 0o600))
	s.tokens["web"] = secret
	c := s.start("n1").as("web")
	c.do("POST /v1/jobs?queue=mail", `{"kind":"a","id":"later","delay":"1h"}`).want(200)
	c.do("POST /v1/queues/mail/jobs/later/reschedule", `{"delay":"2h"}`).want(200, "due_at")
	c.do("POST /v1/queues/default/jobs/later/reschedule", `{"delay":"2h"}`).want(403)
	c.do("POST /v1/queues/mail/jobs/later/retry", "").want(403)
	c.as("cancel").do("POST /v1/queues/mail/jobs/later/reschedule", `{"delay":"2h"}`).want(403, "operate, or both enqueue and cancel")
}

func TestOnlyListedOriginsMayCall(t *testing.T) {
	t.Parallel()
	const app = "https://app.example.org"
	c := newSite(t).start("n1", func(c *node.Config) { c.HTTPOrigins = []string{app} })
	allowed := func(a answer) string { return a.header.Get("Access-Control-Allow-Origin") }
	got := []string{
		allowed(c.raw(c.as("").request("OPTIONS /v1/jobs", nil, "Origin", app)).want(204)),
		allowed(c.do("POST /v1/jobs", `{"kind":"a"}`, "Origin", app).want(200)),
		allowed(c.do("POST /v1/jobs", `{"kind":"a"}`, "Origin", "https://example.org").want(403)),
	}
	if !slices.Equal(got, []string{app, app, ""}) {
		t.Errorf("the allowed origins are %q", got)
	}
}

func TestRequestsAreLimitedAndCountedByToken(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	secret, line := access.NewToken(access.Caller{Name: "slow", Roles: access.Roles, Queues: []string{"*"}, Requests: 1})
	lines := string(must(os.ReadFile(s.tokenFile))) + "\n" + line
	check(t, os.WriteFile(s.tokenFile, []byte(lines), 0o600))
	s.tokens["slow"] = secret
	c := s.start("n1").as("slow")
	c.problem(c.until("GET /v1/nodes", "too-many"), 429, "too-many-requests", "token slow may send 1 requests a second")
	check(t, os.WriteFile(s.tokenFile, []byte(lines+"000000"), 0o600))
	for range 5 {
		c.do("GET /v1/nodes", "").want(200)
	}
	c.as("read").do("GET /v1/queues/none", "", "X-Request-Id", "r1").want(404, `"request_id":"r1"`)
	c.token += "x"
	c.do("GET /v1/nodes", "").want(401)
	c.until("GET /metrics", `kelpie_http_requests_total{route="GET /v1/queues/{queue}",status="404"} 1`).
		want(200, "kelpie_http_refused_tokens_total 1", `kelpie_http_token_last_used_timestamp_seconds{token="read"}`)
}
