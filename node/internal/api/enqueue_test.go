package api_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/lab/aged"
	"github.com/kelpiehq/kelpie/internal/ops/input"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestEnqueueKeepsPayloadsAndNamesAllFaults(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const call, payload = "POST /v1/queues/mail/jobs", "{ \"b\": 1.0,\n\"a\": \"<\\u00fc>ü\" }"
	for _, id := range []string{"a/b?c#%", "..", "retry"} {
		job := c.do(call, `{"kind":"a","id":"`+id+`","payload":`+payload+`}`).want(201).header.Get("Location")
		c.do("GET "+job, "").want(200, `"payload":`+payload, `"waits_for":"node"`)
		c.do("GET "+job+"/payload", "").want(200, payload)
	}
	job := c.do(call, `{"kind":"a","payload_base64":"/wA="}`).header.Get("Location")
	c.do("GET "+job+"/payload", "").want(200, "\xff\x00")
	c.raw(c.request(call, strings.NewReader("\xef\xbb\xbf{\"kind\":\"a\"}\r\n"))).want(201)
	c.do(call, `{"priority":12,"delay":5,"Kind":"a"}`).want(422, "body.priority", "must be 0 to 9", "body.delay", "body.Kind", "kind is missing")
	c.do(call, `{"kind":"webhook","payload":{}}`).want(201, `"warning"`)
	c.do(call, `{"kind":"a","payload":"`+strings.Repeat("x", queue.DefaultMaxPayload)+`"}`).want(413, "1048576")
	documented := slices.Sorted(maps.Keys(c.document().Components.Schemas["NewJob"].Value.Properties))
	if parsed := append(input.FieldNames(input.InJob), "idempotency_key"); !slices.Equal(documented, slices.Sorted(slices.Values(parsed))) {
		t.Errorf("the document has the fields %q, the parser %q", documented, parsed)
	}
}

func TestAScheduleIsReadMoreLenientlyThanAJob(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	for fields, want := range map[string]string{
		`"priority":7.0`:                        `"priority":7`,
		`"Priority":7`:                          `"priority":7`,
		`"priority":1,"priority":7`:             `"priority":7`,
		`"timeout":"soon","timeout":"1m"`:       `"timeout_ms":60000,`,
		`"timeout":"1m","timeout":null`:         `"timeout_ms":60000,`,
		`"timeout":"1m","timeout":""`:           `"timeout_ms":1800000,`,
		`"group":"","queue":"","priority":null`: `"priority":5`,
	} {
		// The check of c.do against the document would refuse these bodies.
		c.raw(c.request("PUT /v1/schedules/s", strings.NewReader(`{"cron":"@yearly","kind":"a",`+fields+`}`))).want(200, want)
	}
	c.do("PUT /v1/schedules/s", `{"cron":"@yearly","kind":"a","retention":"0s","expires":"soon"}`).want(422, "body.retention", "at least 1ms", "body.expires")
	c.do("PUT /v1/schedules/s", `{"cron":"@yearly","kind":"a","delay":"1s"}`).want(422, "body.delay", "unknown field")
}

func TestARepeatStoresNothing(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	c, other := s.start("n1"), s.start("n2")
	const call, job, key = "POST /v1/queues/mail/jobs", `{"kind":"a"}` + "\n", "Idempotency-Key"
	id := c.do(call, job, key, "k").want(201).field("id")
	if other.do(call, job, key, "k").want(200, id).header.Get("Idempotency-Replayed") != "true" {
		t.Error("a repeat lacks Idempotency-Replayed")
	}
	c.as("mail").do(call, job, key, "k").want(201).without(id)
	c.do(call, `{"kind":"a","id":"`+id+`"}`).want(409, "job-exists", `"state":"waiting"`)
	id = c.do(call, `{"kind":"a","unique":"u"}`, key, "1").want(201).field("id")
	c.do(call, `{"kind":"a","unique":"u"}`, key, "2").want(200, id, `"duplicate":true`)
	c.do("POST /v1/jobs?queue=mail", job, key, "k").want(200).without("existed")
	other.do("POST /v1/jobs?queue=mail", job+job, key, "k").want(200, `"existed":true}`+"\n"+`{"line":2`, `{"stored":2,"failed":0}`)
	c.do("GET /v1/queues/mail", "").want(200, `"waiting":5`)
}

func TestAnotherJobUnderAUsedKeyIsNotReportedAsStored(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const one, many, key = "POST /v1/queues/default/jobs", "POST /v1/jobs?queue=mail", "Idempotency-Key"
	line := func(payload string) string { return `{"kind":"a","payload":"` + payload + `"}` + "\n" }
	c.do(many, line("A")+"{}\n"+line("C"), key, "f").want(200, `{"stored":2,"failed":1}`)
	c.problem(c.do(many, line("B"), key, "f"), 422, "bad-input", "line 1", "new key")
	c.do(many, line("A")+line("B")+line("D"), key, "f").want(200, `"existed":true`, `{"line":3,"error":"the job is not stored`, `{"stored":2,"failed":1}`)
	c.do(many, line("A")+line("B")+line("C"), key, "f").want(200, `{"stored":3,"failed":0}`)
	c.do("GET /v1/queues/mail", "").want(200, `"waiting":3`)

	const id = "k-ad081351fdcec49c52f88fc94fd7c54c" // as in all releases
	c.do(one, `{"kind":"echo","payload":1}`, key, "order-17").want(201, id)
	c.until("GET /v1/jobs/"+id, "not-found") // its payload is deleted
	c.do(one, `{"kind":"echo","payload":1}`, key, "order-17").want(200, id).without("differs")
	c.do(one, `{"kind":"echo","payload":2}`, key, "order-17").want(200, id, `"differs":true`)
	c.problem(c.do(one, `{"kind":"invoice","payload":1}`, key, "order-17"), 422, "bad-input", "another kind")
}

func TestAKeyCoversUniqueJobsAndRunsOfSchedules(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const enqueue, run, key = "POST /v1/queues/default/jobs", "POST /v1/schedules/s/run", "Idempotency-Key"
	c.do("PUT /v1/schedules/s", `{"cron":"@every 24h","kind":"echo","overlap":"skip"}`).want(200)
	for call, body := range map[string]string{enqueue: `{"kind":"echo","unique":"u","await":true}`, run: ""} {
		id := c.do(call, body, key, "1").want(201).field("id")
		c.do(call, body, key, "1").want(200, id)
		c.until("GET /v1/jobs/"+id, `"completed"`)
		c.do(call, body, key, "1").want(200, id, `"existed":true`).without("differs")
		second := c.do(call, body, key, "2").want(201)
		second.without(id)
		c.until("GET /v1/jobs/"+second.field("id"), `"completed"`) // until then, a repeat is its duplicate
		c.do("DELETE /v1/queues/default/jobs/"+id, "").want(204)
		c.problem(c.do(call, body, key, "1"), 409, "wrong-state", "removed")
	}
	c.do(enqueue, `{"kind":"echo","unique":"other"}`, key, "1").want(201)
	c.do(enqueue, `{"kind":"echo","unique":"last","on_duplicate":"replace"}`, key, "1").want(201).without(`"k-`)
	c.until("GET /v1/queues/default", `"enqueued":6`)
}

func TestARepeatGetsTheSameAnswerAfterACancel(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const call, body = "POST /v1/queues/mail/jobs", `{"kind":"a"}`
	job := c.do(call, body, "Idempotency-Key", "1").want(201).header.Get("Location")
	c.do("POST "+job+"/cancel", "").want(200)
	c.do(call, body, "Idempotency-Key", "1").want(200, `"existed":true`)
}

func TestJobsAndSchedulesTakeABackoff(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const backoff = `"backoff":"exponential","backoff_base":"2s","backoff_max":"1h0m0s"`
	c.do("PUT /v1/schedules/s", `{"cron":"@every 24h","kind":"hold","await":true,`+backoff+`}`).want(200, backoff, `"await":true`)
	for call, body := range map[string]string{"POST /v1/queues/mail/jobs": `{"kind":"a",` + backoff + `}`, "POST /v1/schedules/s/run": ""} {
		c.do("GET "+c.do(call, body).want(201).header.Get("Location"), "").want(200, backoff)
	}
	c.do("POST /v1/queues/mail/jobs", `{"kind":"a","backoff":"linear","backoff_max":"2d"}`).want(422, "body.backoff", "exponential or constant", "1ms to 24h")
	c.do("POST /v1/queues/mail/jobs", `{"kind":"a","backoff_base":"2m","backoff_max":"1m"}`).want(422, "backoff max 1m0s")
	c.do("PUT /v1/schedules/s", `{"cron":"@daily","kind":"a","backoff_base":"2m","backoff_max":"1m"}`).want(422, "backoff max 1m0s")
}

func TestAJobWithoutItsReplicasIsUnconfirmed(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := siteOn(t, redistest.Dedicated(t)).start("n1")
	const job, key = `{"kind":"a","wait_replicas":1}`, "Idempotency-Key"
	for range 2 { // a repeat asks again
		c.problem(c.do("POST /v1/queues/mail/jobs", job, key, "k").want(504, `"id":"k-`), 504, "unconfirmed", "0 of 1 replicas")
	}
	c.do("POST /v1/jobs?queue=mail", job).want(200, `"id":`, "0 of 1 replicas", `"stored":0`)
	c.do("GET /v1/queues/mail", "").want(200, `"waiting":2`)
}

func TestAStreamAnswersEachLineAtOnce(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	body, w := io.Pipe()
	defer w.Close()
	go fmt.Fprintln(w, `{"kind":"a","id":"j"}`)
	res := must(c.http.Do(c.request("POST /v1/jobs", body)))
	defer res.Body.Close()
	lines := bufio.NewScanner(res.Body)
	next := func(want string) {
		if lines.Scan(); lines.Text() != want {
			t.Errorf("got %s, want %s", lines.Text(), want)
		}
	}
	next(`{"line":1,"id":"j"}`)
	fmt.Fprintln(w, `{}`)
	next(`{"line":2,"error":"kind is missing"}`)
	w.Close()
	next(`{"stored":1,"failed":1}`)
	c.do("POST /v1/jobs", "").want(200, `{"stored":0,"failed":0}`)
	c.raw(c.request("POST /v1/jobs", strings.NewReader(`[{"kind":"a"},{"kind":"b"}]`))).want(200, `"element":2`, `"stored":2`)
}

// sendFirst is a client that reads only after it has sent the whole request.
func (c client) sendFirst(r *http.Request) answer {
	conn := must(net.Dial("tcp", r.URL.Host))
	defer conn.Close()
	check(c.t, conn.SetDeadline(time.Now().Add(10*patience))) // 100,000 jobs take minutes with the race detector on a busy machine
	check(c.t, r.Write(conn))
	return c.readAnswer(conn, r)
}

func (c client) readAnswer(conn net.Conn, r *http.Request) answer {
	res, err := http.ReadResponse(bufio.NewReader(conn), r)
	check(c.t, err)
	return answer{c.t, r.Method + " " + r.URL.Path, res.StatusCode, res.Header, string(must(io.ReadAll(res.Body)))}
}

func TestAClientThatReadsLateLearnsWhatWasStored(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	c := siteOn(t, redistest.Dedicated(t)).start("n1")
	send := func() answer {
		return c.sendFirst(c.request("POST /v1/jobs?queue=mail", bytes.NewReader(bytes.Repeat(benchLine, 100_000))))
	}
	c.redis.Config("maxmemory", "6mb")
	a := send()
	a.want(200, "the rest was not read", "out of memory", fmt.Sprintf(`{"stored":%d,`, must(c.jobs.Queue(t.Context(), "mail")).Waiting))
	c.redis.Config("maxmemory", "0")
	send().want(200, `{"stored":100000,"failed":0}`)
}

func TestAClientThatReadsLateLearnsWhichLineOfAFlowIsTooLong(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	long, rest := `{"step":"`+strings.Repeat("x", 2*input.MaxLine)+`"}`, strings.Repeat(" ", 32<<20)
	for _, body := range []string{long + "\n" + rest, "[" + long + rest + "]"} {
		c.sendFirst(c.request("POST /v1/flows", strings.NewReader(body))).want(413, "line 1")
	}
}

// endless is a body without an end.
type endless []byte

func (e endless) Read(p []byte) (int, error) { return copy(p, e), nil }

// It measures all allocations, so it runs alone.
func TestOversizedBodiesAreRefusedQuickly(t *testing.T) {
	c := newSite(t).start("n1")
	var slowest time.Duration
	var most uint64
	for _, s := range c.samples() {
		if s.body == "" {
			continue
		}
		for _, length := range []int64{1 << 30, -1} {
			// A node that waits for all of the declared length never answers.
			r := c.request(s.call, io.LimitReader(endless(strings.Repeat("x", 32<<10)), 64<<20))
			r.ContentLength = length
			var before, after runtime.MemStats
			runtime.ReadMemStats(&before)
			began, conn := time.Now(), must(net.Dial("tcp", r.URL.Host))
			check(t, conn.SetDeadline(began.Add(patience)))
			go r.Write(conn) // until the connection is closed
			a := c.readAnswer(conn, r)
			slowest = max(slowest, time.Since(began))
			conn.Close()
			runtime.ReadMemStats(&after)
			most = max(most, after.TotalAlloc-before.TotalAlloc)
			c.problem(a, 413, "too-large", "bytes")
		}
	}
	t.Logf("a refusal took at most %v and %d bytes", slowest, most)
	if testkit.TimesCount() && (slowest > 100*time.Millisecond || most > 10e6) { // the race detector allocates more
		t.Error("want at most 100 ms and 10 MB")
	}
}

var (
	benchPayload = fmt.Appendf(nil, `{"to":"customer@example.org","text":"%0161d"}`, 0) // 200 bytes
	benchLine    = fmt.Appendf(nil, `{"kind":"mail.send","payload":%s}`+"\n", benchPayload)
)

// BenchmarkBatches enqueues batches of 100 jobs, in turns over one HTTP connection and with
// EnqueueMany. The ratio should be 0.5 or more. Use -benchtime 1000x.
func BenchmarkBatches(b *testing.B) {
	server := redistest.Dedicated(b)
	c := siteOn(b, server).start("n1")
	defer must(aged.Prepare(b.Context(), server.Client(b), store.Of(c.jobs).Prefix(), "mail", "direct"))()
	body := bytes.Repeat(benchLine, 100)
	requests := slices.Repeat([]queue.Request{{Kind: "mail.send", Payload: benchPayload, JobOptions: queue.JobOptions{Queue: "direct"}}}, 100)
	callers := []client{c, c.as("mail"), c.as("enqueue")} // one token would reach its limit on a fast machine
	var overHTTP, direct time.Duration
	for i := 0; b.Loop(); i++ {
		began := time.Now()
		c.raw(callers[i%3].request("POST /v1/jobs?queue=mail", bytes.NewReader(body))).want(200, `{"stored":100,`)
		between := time.Now()
		check(b, c.jobs.EnqueueMany(b.Context(), requests)[99].Err)
		overHTTP, direct = overHTTP+between.Sub(began), direct+time.Since(between)
	}
	b.ReportMetric(100*float64(b.N)/overHTTP.Seconds(), "http-jobs/s")
	b.ReportMetric(100*float64(b.N)/direct.Seconds(), "go-jobs/s")
	b.ReportMetric(direct.Seconds()/overHTTP.Seconds(), "ratio")
}

func TestAStreamOfJobsEndsWithItsToken(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("a")
	body, w := io.Pipe()
	defer w.Close()
	go fmt.Fprintln(w, `{"kind":"a","queue":"mail"}`)
	res := must(c.http.Do(c.request("POST /v1/jobs", body)))
	defer res.Body.Close()
	c.do("GET /v1/queues", "").want(200)
	check(t, os.Remove(c.tokenFile))
	c.until("GET /v1/queues", "/problems/")
	fmt.Fprintln(w, `{"kind":"a","queue":"mail"}`)
	w.Close()
	if answer, _ := io.ReadAll(res.Body); !strings.Contains(string(answer), `"stored":1,"failed":1`) {
		t.Errorf("got %s, want only the first job stored", answer)
	}
}
