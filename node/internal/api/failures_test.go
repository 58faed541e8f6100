package api_test

import (
	"cmp"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// sample is a valid call of one operation of the OpenAPI document.
type sample struct {
	id, call, body string
	roles          []string
}

// samples returns a call for each operation, and makes the jobs and schedules that they name.
func (c client) samples() (all []sample) {
	c.do("POST /v1/queues/empty/jobs", `{"kind":"a"}`).want(201)
	c.do("POST /v1/queues/empty/waiting/remove", `{"expect":1}`).want(200)
	for pattern, route := range c.document().routes {
		op := route.Operation
		s := sample{id: op.OperationID}
		if op.Security != nil {
			s.roles = view.Map(*op.Security, func(r openapi3.SecurityRequirement) string { return strings.Join(r["token"], "+") })
		}
		if op.RequestBody != nil {
			content := op.RequestBody.Value.Content
			s.body = string(must(json.Marshal(cmp.Or(content["application/jsonl"], content["application/json"]).Example)))
		}
		c.prepare(&s, pattern)
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b sample) int { return strings.Compare(a.id, b.id) })
	i := slices.IndexFunc(all, func(s sample) bool { return s.id == "drainNode" })
	return slices.Concat(all[:i], all[i+1:], all[i:i+1]) // a drain changes the answers of others
}

func (c client) prepare(s *sample, pattern string) {
	name, state := "default", "delayed"
	switch {
	case strings.Contains(pattern, "/flows/"):
		c.prepareFlow(s.id)
	case strings.HasSuffix(pattern, "/retry"):
		c.do("POST /v1/jobs", `{"kind":"fail","id":"`+s.id+`","payload":"`+s.id+`"}`).want(200)
		c.until("GET /v1/jobs/"+s.id, `"dead"`)
		if state = "dead"; s.body != "" {
			s.body = `{"expect":1,"error":"` + s.id + `"}`
		}
	case strings.Contains(pattern, "{state}"):
		change := map[string]string{"editJobs": `,"set_priority":1`, "rescheduleJobs": `,"delay":"2h"`}[s.id]
		s.body = `{"expect":1,"kind":"` + s.id + `"` + change + `}`
		fallthrough
	case strings.Contains(pattern, "{id}"):
		c.do("POST /v1/jobs", `{"delay":"1h","id":"`+s.id+`","kind":"`+s.id+`"}`).want(200)
	case s.id == "reportRun":
		c.do("PUT /v1/schedules/"+s.id, `{"cron":"@every 24h","kind":"a","queue":"kelpie.cron.db1","expect":"auto"}`).want(200)
	case strings.Contains(pattern, "{name}"):
		c.do("PUT /v1/schedules/"+s.id, `{"cron":"@every 24h","kind":"a"}`).want(200)
	case s.id == "lease":
		s.body = `{"queues":["pulled"]}`
	case strings.Contains(pattern, "/lease/"):
		if s.id == "leaseInputs" {
			c.do("POST /v1/flows", `{"step":"a","kind":"echo"}`+"\n"+`{"step":"b","kind":"a","queue":"pulled","inputs":["a"]}`).want(201)
		} else {
			c.do("POST /v1/queues/pulled/jobs", `{"kind":"a"}`).want(201)
		}
		lease := c.do("POST /v1/lease", `{"queues":["pulled"],"wait":"30s","lease":"1h"}`).field("lease")
		s.body = strings.Replace(s.body, answer{body: s.body}.field("lease"), lease, 1)
	case s.id == "removeQueue":
		name = "empty"
	}
	s.call = strings.NewReplacer("{queue}", name, "{state}", state, "{id}", s.id, "{name}", s.id, "{group}", s.id, "{app}", "shop", "{node}", "n1", "{step}", "a", "{signal}", "a").Replace(pattern)
}

// prepareFlow starts a flow that has failed, or for cancelFlow one that stays running.
func (c client) prepareFlow(id string) {
	if id == "cancelFlow" {
		c.do("POST /v1/flows?id="+id, `{"step":"a","kind":"a","delay":"1h"}`).want(201)
		return
	}
	c.do("POST /v1/flows?id="+id, `{"step":"a","kind":"fail"}`).want(201)
	c.do("GET /v1/flows/"+id+"?wait=30s", "").want(200, `"state":"failed"`)
}

// problem checks that an answer is a problem with a page, and that its sentence has some parts.
func (c client) problem(a answer, status int, name string, parts ...string) {
	c.t.Helper()
	var p struct{ Type, Detail string }
	_ = json.Unmarshal([]byte(a.want(status, `"type":"/problems/`+name+`"`).body), &p) // else the parts are missing
	if a.body = p.Detail; a.status == status {
		a.want(status, parts...)
		c.do("GET /problems/"+name, "").want(200)
	}
	if retry := a.header.Get("Retry-After"); (retry != "") != (a.status == 503 || a.status == 429) {
		c.t.Errorf("%s: %d with Retry-After %q", a.call, a.status, retry)
	}
}

func (c client) works(s sample) {
	c.t.Helper()
	if a := c.do(s.call, s.body); a.status >= 300 {
		a.want(200)
	}
}

// needsMemory are the operations that a full Redis refuses. All others work, so that an
// operator can look and make room.
var needsMemory = []string{"enqueue", "enqueueMany", "runSchedule", "rescheduleJob", "retryJob", "retryJobs", "signalJob", "startFlow",
	"editJob", "editJobs", "copyJob", "rescheduleJobs", "reportRun"}

var failures = map[string]struct {
	cause func(client)
	check func(client, sample)
}{
	"a wrong body":    {check: wrongRequests},
	"a missing right": {check: missingRights},
	"a full Redis": {func(c client) { c.redis.Config("maxmemory", "1") }, func(c client, s sample) {
		if slices.Contains(needsMemory, s.id) {
			c.problem(c.do(s.call, s.body), 503, "redis-full", "out of memory", "remove jobs")
		} else {
			c.works(s)
		}
	}},
	"an absent Redis": {func(c client) {
		c.redis.Kill()
		c.until("GET /v1/queues", "not reachable")
	}, func(c client, s sample) {
		if s.id == "ready" { // all nodes share Redis, so no other one is better
			c.works(s)
		} else {
			c.problem(c.do(s.call, s.body), 503, "unavailable", "Redis is not reachable", "Repeat the call")
		}
	}},
	"a drain": {func(c client) {
		c.do("POST /v1/nodes/n1/drain", "").want(200)
		c.until("GET /v1/ready", "drain")
	}, func(c client, s sample) {
		switch s.id {
		case "ready", "lease":
			c.problem(c.do(s.call, s.body), 503, "draining", "another node")
		case "resumeNode":
			c.works(s)
			c.until("GET /v1/ready", `"ready"`)
			c.do("POST /v1/nodes/n1/drain", "").want(200)
			c.until("GET /v1/ready", "drain")
		default:
			c.works(s)
		}
	}},
}

func TestEveryRouteAnswersEveryFailure(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	for name, f := range failures {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := siteOn(t, redistest.Dedicated(t)).start("n1")
			all := c.samples()
			if f.cause != nil {
				f.cause(c)
			}
			for _, s := range all {
				f.check(c, s)
			}
		})
	}
}

func wrongRequests(c client, s sample) {
	if s.roles == nil {
		return
	}
	c.problem(c.do(s.call+"?colour=red", s.body), 422, "bad-input", `unknown parameter "colour"`)
	c.problem(c.do(s.call, "x", "Content-Encoding", "gzip"), 422, "bad-input", "without compression")
	if s.body == "" {
		c.problem(c.do(s.call, `{"colour":"red"}`), 422, "bad-input", "takes no body")
		return
	}
	c.problem(c.do(s.call, s.body[:len(s.body)-1]), 422, "bad-input", "JSON")
	c.problem(c.do(s.call, "kind=a&queue=b"), 422, "bad-input", "JSON")
	c.problem(c.do(s.call, "{\"kind\":\"M\xfcller\"}"), 422, "bad-input", "UTF-8")
	c.problem(c.do(s.call, "null"), 422, "bad-input")
	if s.id == "signalJob" { // it takes any other value
		return
	}
	c.problem(c.do(s.call, strings.Replace(s.body, "{", `{"colour":"red",`, 1)), 422, "bad-input", "unknown field", "colour")
	for _, body := range []string{"7", "[null]"} {
		c.problem(c.do(s.call, body), 422, "bad-input")
	}
}

func missingRights(c client, s sample) {
	if s.id == "ready" {
		c.as("").do(s.call, "").without("token")
		return
	}
	stranger := c
	stranger.token += "x"
	c.problem(c.as("").do(s.call, s.body), 401, "unauthorized", "no token", "kelpie token new")
	c.problem(stranger.do(s.call, s.body), 401, "unauthorized", "not in the token file")
	lack, allowed := "lacks the role "+s.roles[0], s.roles[0]
	if strings.Contains(allowed, "+") {
		lack, allowed = "it needs "+strings.ReplaceAll(allowed, "+", " and "), "all"
	}
	for _, role := range access.Roles {
		if !slices.Contains(s.roles, string(role)) {
			c.problem(c.as(string(role)).do(s.call, s.body), 403, "forbidden", lack)
		}
	}
	if strings.Contains(s.call, "/queues/") || strings.Contains(s.call, "/nodes/") || s.roles[0] == "work" || s.id == "startFlow" {
		c.problem(c.as("mail").do(s.call, s.body), 403, "forbidden", "token mail may", "queue")
	}
	if strings.Contains(s.call, "/flows/") {
		c.problem(c.as("mail").do(s.call, s.body), 404, "not-found", "no such flow")
	}
	c.as(allowed).works(s)
}

func TestAnEnqueueWithoutAReplyIsUnknown(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := siteOn(t, redistest.Dedicated(t)).start("n1")
	const call, job = "POST /v1/queues/mail/jobs", `{"kind":"a"}`
	c.do(call, job).want(201)
	other := c.site.start("n2")
	other.do("POST /v1/jobs?queue=many", job).want(200)
	other.do("POST /v1/jobs?queue=unique", job).want(200)
	c.redis.Pause()
	var many sync.WaitGroup
	many.Go(func() { other.do("POST /v1/jobs?queue=many", job).want(200, `"id":`, "may have applied", `"stored":0`) })
	many.Go(func() {
		other.do("POST /v1/queues/unique/jobs", `{"kind":"a","unique":"u"}`).want(504, "Look for the job").without("same id")
	})
	a := c.do(call, job, "Idempotency-Key", "k")
	many.Wait()
	c.redis.Resume()
	c.problem(a, 504, "outcome-unknown", "same id")
	if again := c.do(call, job, "Idempotency-Key", "k"); again.status >= 300 || again.field("id") != a.field("id") {
		t.Errorf("the repeat of %s got %s", a.body, again.body)
	}
	c.do("GET /v1/queues/mail", "").want(200, `"waiting":2`)
}
