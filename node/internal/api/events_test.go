package api_test

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/internal/api"
	"github.com/kelpiehq/kelpie/queue"
)

// events is an open stream of events, with all that it has sent.
type events struct {
	c     client
	close func() error
	ended atomic.Bool
	mu    sync.Mutex
	text  string
}

func (c client) events(query string) *events {
	c.t.Helper()
	schema := c.document().routes["GET /v1/events"].Operation.Responses.Status(200).Value.Content["text/event-stream"]
	res, err := c.http.Do(c.request("GET /v1/events"+query, nil))
	if err != nil || res.StatusCode != 200 || res.Header.Get("X-Accel-Buffering") != "no" {
		c.t.Fatalf("events%s: %v, %v", query, res, err)
	}
	e := &events{c: c, close: res.Body.Close}
	var reading sync.WaitGroup
	c.t.Cleanup(reading.Wait)
	reading.Go(func() {
		defer e.ended.Store(true)
		for r, event := bufio.NewReader(res.Body), ""; ; {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			if data, ok := strings.CutPrefix(line, "data: "); ok && checkBody("event", schema, data) != nil {
				c.t.Errorf("%s does not fit the OpenAPI document", line)
			}
			if event += line; line == "\n" {
				e.mu.Lock()
				e.text, event = e.text+event, ""
				e.mu.Unlock()
			}
		}
	})
	return e
}

// until waits for some parts, and returns all events so far.
func (e *events) until(parts ...string) answer {
	e.c.t.Helper()
	for _, part := range parts {
		redistest.Eventually(e.c.t, part, func() bool { return e.until().has(part) })
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	return answer{t: e.c.t, call: "events", status: 200, body: e.text}
}

// untilAnEndIn ends jobs until the stream reports one of them. It may miss the first ones.
func (e *events) untilAnEndIn(name string) {
	e.c.t.Helper()
	var ids []string
	redistest.Eventually(e.c.t, "an end in "+name, func() bool {
		id := e.c.do("POST /v1/queues/"+name+"/jobs", `{"kind":"a","delay":"1h"}`).field("id")
		e.c.do("POST /v1/queues/"+name+"/jobs/"+id+"/cancel", "").want(200)
		ids = append(ids, `{"id":"`+id+`","queue":"`+name+`","state":"cancelled"`)
		time.Sleep(50 * time.Millisecond)
		return slices.ContainsFunc(ids, e.until().has)
	})
}

func TestEventsGoOnAfterAnOutageAndEndWithTheirToken(t *testing.T) {
	t.Parallel()
	c := siteOn(t, redistest.Dedicated(t)).start("n1")
	e := c.events("?what=counts,nodes,ended")
	e.until("retry: 2000\n\nid: 1\n", `"name":"n1"`, `"queue":"default"`)
	c.redis.Kill()
	e.until("event: trouble", "not reachable")
	c.redis.Restart()
	c.until("GET /v1/queues", `"queues"`)
	e.untilAnEndIn("new")
	e.until(`"queue":"new","waiting":0`)
	check(t, os.WriteFile(c.tokenFile, nil, 0o600))
	redistest.Eventually(t, "the stream ends", e.ended.Load)
}

func goroutinesIn(function string) int { return goroutinesAt("node/internal/api." + function) }

func goroutinesAt(function string) int {
	stacks := make([]byte, 8<<20)
	return bytes.Count(stacks[:runtime.Stack(stacks, true)], []byte("\ngithub.com/kelpiehq/kelpie/"+function))
}

// It looks at all goroutines, so it runs alone.
func TestAnUnusedAPICostsNothing(t *testing.T) {
	source := api.Source{
		Metrics: prometheus.NewRegistry(), Guard: must(access.New(access.Options{Open: true})), APIMetrics: api.NewMetrics(),
		Client: func() (*queue.Client, error) { t.Error("it connects to Redis"); return nil, queue.ErrClosed },
	}
	if n := testing.AllocsPerRun(20, func() { must(api.Listen("127.0.0.1:0", source)).Serve(nil)() }); n > 1000 {
		t.Errorf("a start takes %.0f allocations: it builds the routes before the first request", n)
	}
	c := newSite(t).start("n1")
	idle := func() bool { return goroutinesIn("") == 1 } // the one that accepts connections
	redistest.Eventually(t, "an idle API", idle)
	all := []*events{c.events("?what=ended")}
	for len(all) < 200 {
		all = append(all, c.events("?what=counts"))
	}
	c.problem(c.do("GET /v1/events", ""), 429, "too-many-requests", "200 event streams")
	c.do("GET /metrics", "").want(200, "kelpie_http_event_streams 200")
	all[1].until("event: counts")
	redistest.Eventually(t, "one Monitor serves all streams", func() bool { return goroutinesAt("internal/ops/overview.(*Monitor).run(") == 1 })
	for _, e := range all {
		check(t, e.close())
	}
	redistest.Eventually(t, "an idle API after its use", idle)
}

// It looks at all goroutines, so it runs alone.
func TestStreamsShareTheReaderOfAQueue(t *testing.T) {
	c := newSite(t).start("n1")
	c.do("POST /v1/queues/mail/jobs", `{"kind":"a"}`).want(201)
	readers := func(n int) func() bool {
		return func() bool { return goroutinesAt("internal/store/jobstore.(*Client).Ends(") == n }
	}
	all := []*events{c.as("mail").events("?what=ended,nodes")}
	for len(all) < 10 {
		all = append(all, c.events("?what=ended,nodes"))
	}
	for _, e := range all {
		e.until("event: nodes") // it follows its queues
	}
	redistest.Eventually(t, "one reader for each of both queues", readers(2))
	all[0].untilAnEndIn("mail")
	for _, e := range all[1:] {
		e.until(`"queue":"mail","state":"cancelled"`)
		check(t, e.close())
	}
	redistest.Eventually(t, "only the queue of the last stream has a reader", readers(1))
	all[0].untilAnEndIn("mail")
}

// It looks at all goroutines, so it runs alone.
func TestAStopAnswersOpenCallsQuickly(t *testing.T) {
	testkit.OnlyTimed(t)
	c := newSite(t).start("n1")
	c.do("POST /v1/jobs?queue=mail", `{"kind":"a","id":"j"}`).want(200)
	e := c.events("")
	lines, w := io.Pipe()
	defer w.Close()
	var calls sync.WaitGroup
	calls.Go(func() { c.do("GET /v1/jobs/j?wait=60s", "").want(200, `"state":"waiting"`) })
	calls.Go(func() {
		c.raw(c.request("POST /v1/jobs", lines, "Idempotency-Key", "k")).want(200, `"stored":1,"failed":1`, "whole request again to another node")
	})
	fmt.Fprintln(w, `{"kind":"a","queue":"mail"}`)
	c.until("GET /v1/queues/mail", `"waiting":2`)
	redistest.Eventually(t, "a call waits", func() bool { return goroutinesIn("(*call).awaitEnd(") == 1 })
	check(t, c.stop())
	calls.Wait()
	redistest.Eventually(t, "the stream ends", e.ended.Load)
}
