package api_test

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

func lines(all ...string) string { return strings.Join(all, "\n") + "\n" }

// batchOf returns a step of n jobs whose payloads are their indexes.
func batchOf(step, kind string, n int) string {
	text := fmt.Appendf(nil, "{\"step\":%q,\"kind\":%q,\"batch\":true}\n", step, kind)
	for i := range n {
		text = fmt.Appendf(text, "{\"step\":%q,\"payload\":%d}\n", step, i)
	}
	return string(text)
}

// endOf waits for the end of a flow.
func (c client) endOf(id, state string) answer {
	c.t.Helper()
	a := c.do("GET /v1/flows/"+id+"?wait=30s", "").want(200)
	if a.field("state") != state {
		c.t.Fatalf("flow %s is not %s: %.1000s", id, state, a.body)
	}
	return a
}

func TestTheStartOfAFlowHasItsWarnings(t *testing.T) {
	t.Parallel()
	file := lines(`{"step":"a","kind":"echo"}`, `{"step":"b","kind":"echo","after":["a"],"when":"failed"}`, `{"step":"c","kind":"echo","after":["a","b"]}`)
	newSite(t).start("n1").do("POST /v1/flows", file).want(201, `"warnings":["step c is always skipped`)
}

func TestOutdatedStepsRunAgainOnRequest(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("POST /v1/flows?id=f", lines(`{"step":"a","kind":"fail","payload":"broken"}`, `{"step":"b","kind":"echo","payload":7,"after":["a"],"when":"failed"}`)).want(201)
	c.endOf("f", "failed").without("outdated")
	first := c.do("GET /v1/flows/f/steps/b", "").field("id")
	c.do("POST /v1/flows/f/retry", "").want(200, `"outdated":true`)
	c.endOf("f", "failed").want(200, `"outdated":true`)
	c.do("GET /v1/flows?state=outdated", "").want(200, `"flows":[]`)
	c.do("POST /v1/flows/f/retry?outdated=true", "").want(200)
	c.endOf("f", "failed").without("outdated")
	c.do("GET /v1/flows/f/steps/b", "").want(200, `"result":7`).without(`"` + first + `"`) // the new id can begin with the old one
}

func TestAFlowIsStartedReadAndChanged(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("GET /v1/flows", "").want(200, `{"flows":[],"next":null}`)
	const start, flow = "POST /v1/flows?id=a%2Fb&retention=2h", " /v1/flows/a%2Fb"
	file := lines(`{"step":"one","kind":"echo","payload":"private"}`, `{"step":"two","kind":"fail","payload":"broken","after":["one"]}`)
	if a := c.as("enqueue").do(start, file).want(201, `"id":"a/b"`, `"step":"two"`); a.header.Get("Location") != flow[1:] {
		t.Errorf("Location is %q", a.header.Get("Location"))
	}
	c.problem(c.do(start, file).want(409, `"id":"a/b"`), 409, "flow-exists")
	c.as("enqueue").endOf("a%2Fb", "failed").without("private", "broken")
	c.do("GET /v1/flows?state=failed", "").want(200, "a/b")
	c.do("GET /v1/flows?state=running", "").want(200, `"flows":[]`)

	c.do("GET"+flow+"/steps/one", "").want(200, `"result":"private"`, `"next":null`)
	c.as("read").do("GET"+flow+"/steps/one", "").want(200, `"result":"private"`)
	c.do("GET"+flow+"/steps/one?failed=true", "").want(200, `"jobs":[]`)
	job := c.do("GET"+flow+"/steps/two?failed=true", "").want(200, "broken").field("id")
	c.do("GET /v1/jobs/"+job, "").want(200, `"flow":"a/b"`, `"step":"two"`)
	c.do("GET"+flow+"/steps/three", "").want(404, "three")

	c.do("PATCH /v1/queues/default", `{"paused":true}`).want(200)
	c.do("POST"+flow+"/retry", "").want(200, `"state":"running"`)
	if got := c.do("GET"+flow+"?wait=1ms", "").want(200).field("state"); got != "running" {
		t.Errorf("after the time to wait the flow is %s", got)
	}
	c.problem(c.do("DELETE"+flow, ""), 409, "wrong-state")
	c.as("cancel").do("POST"+flow+"/cancel", "").want(200)
	c.endOf("a%2Fb", "cancelled")
	c.problem(c.do("POST"+flow+"/retry", ""), 409, "wrong-state")
	c.do("DELETE"+flow, "").want(204)
	c.do("GET"+flow, "").want(404, "no such flow")
	got := c.do("GET /v1/audit", "").want(200, `"who":"cancel"`, `"target":"a/b"`).fields("action")
	if want := []string{"remove flow", "cancel flow", "retry flow", "pause"}; !slices.Equal(got, want) {
		t.Errorf("the log has %q, want %q", got, want)
	}
	c.do(start, file).want(201)
}

func TestAFailedJobIsSkipped(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const skip = "POST /v1/flows/f/steps/bad/skip"
	c.do("POST /v1/flows?id=f", lines(`{"step":"bad","kind":"fail","batch":true,"group":"g","order":"strict"}`, `{"step":"bad","payload":"a"}`,
		`{"step":"bad","payload":"b"}`, `{"step":"last","kind":"echo","after":["bad"]}`)).want(201)
	c.endOf("f", "failed").want(200, `"failed":2,"held":1`)
	c.as("cancel").do(skip, "").want(403)
	c.do(skip+"?index=-1", "").want(422, "index")
	c.do(skip+"?index=", "").want(422, "index")
	c.do(skip+"?index=2", "").want(404, "no job with the index 2")
	c.do("POST /v1/flows/f/steps/none/skip", "").want(404, "none")
	c.do(skip+"?index=1", "").want(409, "held behind the dead job")
	c.do(skip+"?index=0", "").want(200)
	c.endOf("f", "failed").want(200, `"failed":1,"skipped":1`)
	c.do(skip, "").want(200)
	c.endOf("f", "completed").want(200, `"completed":0,"failed":0,"skipped":2`)
	c.do("GET /v1/flows/f/steps/bad", "").want(200, `"state":"failed"`, `"skipped":true`)
	c.do("GET /v1/audit", "").want(200, `"action":"skip in flow"`, "step bad, job 0")
}

func TestTheDeadJobOfACancelledFlowIsNotRetried(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	c.do("POST /v1/flows?id=order", `{"step":"charge","kind":"fail","payload":"declined"}`).want(201)
	c.endOf("order", "failed")
	job := c.do("GET /v1/flows/order/steps/charge", "").field("id")
	c.do("POST /v1/flows/order/cancel", "").want(200)
	c.endOf("order", "cancelled")
	c.do("POST /v1/queues/default/jobs/"+job+"/retry", "").want(409, "its flow order was cancelled")
}

func TestAWrongUploadStartsNoFlow(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("n1")
	const start, good = "POST /v1/flows", `{"step":"a","kind":"a"}`
	c.do(start, "").want(422, "empty")
	c.do(start, lines(good, `{"step":"b","kind":"a","after":["c"]}`)).want(422, `"location":"line 2"`)
	c.do(start, lines(good, `{"step":"b","kind":"a","adds_to":["a"]}`)).want(422, "line 2")
	c.do(start, batchOf("a", "a", 2500)+"{").want(422, "line 2502")
	c.do(start, lines("7", strings.Repeat(" ", 8<<20))).want(422, "line 1") // the client sends all before it reads
	c.do(start, lines(good, `{"step":"b","kind":"a","payload":"`+strings.Repeat("x", 1<<20)+`"}`)).want(413, "line 2")
	c.do(start+"?retention=soon", good).want(422, "retention")
	c.problem(c.upload(start, "Content-Length: 99\r\n\r\n"+lines(good), true), 503, "interrupted")
	c.do("GET /v1/flows", "").want(200, `"flows":[]`)
	c.raw(c.request(start, strings.NewReader("\ufeff"+good+"\r\n"))).want(201)
	c.do(start, "["+good+"]").want(201)
	c.do(start, batchOf("a", "a", 0)+strings.Repeat(`{"step":"a","payload":"`+strings.Repeat("x", 900_000)+`"}`+"\n", 10)).want(201) // more than one line may have
}

func TestATokenNeedsAllQueuesOfAFlow(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("n1")
	mail := c.as("mail")
	mine := lines(`{"step":"a","kind":"a","queue":"mail"}`)
	mixed := mine + lines(`{"step":"b","kind":"a","queue":"hidden","batch":true}`)
	mail.do("POST /v1/flows?id=mixed", mixed).want(403, "may not use queue hidden")
	mail.do("POST /v1/flows?id=mine", mine).want(201)
	c.do("POST /v1/flows?id=mixed", mixed).want(201)
	mail.do("GET /v1/flows", "").want(200, "mine").without("mixed", "hidden")
	for _, call := range []string{"GET %s", "GET %s?wait=30s", "GET %s/steps/a", "POST %s/retry", "POST %s/steps/a/skip", "POST %s/cancel", "DELETE %s"} {
		mail.do(fmt.Sprintf(call, "/v1/flows/mixed"), "").want(404).without("hidden")
	}
	mail.do("POST /v1/flows/mine/cancel", "").want(200)
}

func TestATokenThatIsRevokedDuringAnUploadStartsNoFlow(t *testing.T) {
	t.Parallel()
	c := newSite(t).startGateway("n1")
	body, w := io.Pipe()
	answered := make(chan answer)
	go func() { answered <- c.raw(c.as("enqueue").request("POST /v1/flows", body)) }()
	must(io.WriteString(w, lines(`{"step":"a","kind":"a"}`)))
	c.until("GET /metrics", `token="enqueue"`)
	first, _, _ := strings.Cut(string(must(os.ReadFile(c.tokenFile))), "\n")
	check(t, os.WriteFile(c.tokenFile+".new", []byte(first+"\n"), 0o600))
	check(t, os.Rename(c.tokenFile+".new", c.tokenFile))
	redistest.Eventually(t, "the token is refused", func() bool { return c.as("enqueue").do("GET /v1/flows/none", "").status == 401 })
	check(t, w.Close())
	(<-answered).want(401)
	c.do("GET /v1/flows", "").want(200, `"flows":[]`)
}

func TestFlowsTheirJobsAndInputsComeInPages(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := newSite(t).start("n1")
	const jobs, flows = 620, 52
	c.do("POST /v1/flows?id=large", batchOf("many", "echo", jobs)+`{"step":"sum","kind":"a","queue":"mail","inputs":["many"]}`).want(201)
	for range flows - 1 {
		c.do("POST /v1/flows", batchOf("empty", "a", 0)).want(201)
	}
	lease := c.do("POST /v1/lease", leaseMail).field("lease")
	for _, list := range []struct {
		want int
		page func(cursor string) answer
	}{
		{flows, func(cursor string) answer { return c.do("GET /v1/flows?cursor="+cursor, "") }},
		{jobs, func(cursor string) answer { return c.do("GET /v1/flows/large/steps/many?cursor="+cursor, "") }},
		{jobs, func(cursor string) answer {
			return c.do("POST /v1/lease/inputs", fmt.Sprintf(`{"lease":%q,"cursor":%q}`, lease, cursor))
		}},
	} {
		first := list.page("").want(200)
		last := list.page(first.field("next")).want(200)
		ids := slices.Sorted(slices.Values(append(first.fields("id"), last.fields("id")...)))
		if len(ids) != list.want || len(slices.Compact(ids)) != list.want || last.field("next") != "" {
			t.Errorf("%s: two pages have %d entries and next %q, want %d different ones", last.call, len(ids), last.field("next"), list.want)
		}
		list.page("wrong").want(422, "cursor")
	}
}
