package main

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	collect "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	spanpb "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

const callerSpan = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

// collector receives OTLP.
type collector struct {
	collect.UnimplementedTraceServiceServer
	env   []string
	mu    sync.Mutex
	spans []receivedSpan
}

// receivedSpan has a span's traceparent, and the rest as NAME=VALUE.
type receivedSpan struct {
	id    string
	facts []string
}

func startCollector(t *testing.T, protocol string) *collector {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	noError(t, err)
	c := &collector{env: []string{"OTEL_EXPORTER_OTLP_ENDPOINT=http://" + l.Addr().String(), "OTEL_EXPORTER_OTLP_PROTOCOL=" + protocol,
		"OTEL_BSP_SCHEDULE_DELAY=20", "OTEL_EXPORTER_OTLP_TIMEOUT=30000"}}
	if protocol == "grpc" {
		server := grpc.NewServer()
		collect.RegisterTraceServiceServer(server, c)
		go server.Serve(l)
		t.Cleanup(server.Stop)
		return c
	}
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var request collect.ExportTraceServiceRequest
		if body, _ := io.ReadAll(r.Body); r.URL.Path == "/v1/traces" && proto.Unmarshal(body, &request) == nil {
			_, _ = c.Export(r.Context(), &request)
		}
	})}
	go server.Serve(l)
	t.Cleanup(func() { _ = server.Close() })
	return c
}

func (c *collector) Export(_ context.Context, r *collect.ExportTraceServiceRequest) (*collect.ExportTraceServiceResponse, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	name := func(trace, span []byte) string { return fmt.Sprintf("00-%x-%x-01", trace, span) }
	for _, resource := range r.ResourceSpans {
		for _, s := range resource.ScopeSpans[0].Spans {
			facts := []string{s.Name, s.Kind.String(), "parent=" + name(s.TraceId, s.ParentSpanId), fmt.Sprint("failed=", s.Status.GetCode() == spanpb.Status_STATUS_CODE_ERROR)}
			for _, l := range s.Links {
				facts = append(facts, "link="+name(l.TraceId, l.SpanId))
			}
			for _, a := range slices.Concat(s.Attributes, resource.Resource.Attributes) {
				value := a.Value.GetStringValue()
				if value == "" {
					value = fmt.Sprint(a.Value.GetIntValue())
				}
				facts = append(facts, a.Key+"="+value)
			}
			c.spans = append(c.spans, receivedSpan{name(s.TraceId, s.SpanId), facts})
		}
	}
	return &collect.ExportTraceServiceResponse{}, nil
}

// await returns the traceparent of a span with these facts.
func (c *collector) await(t *testing.T, facts ...string) (id string) {
	t.Helper()
	redistest.Eventually(t, fmt.Sprint("a span with ", facts), func() bool {
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, s := range c.spans {
			if !slices.ContainsFunc(facts, func(f string) bool { return !slices.Contains(s.facts, f) }) {
				id = s.id
			}
		}
		return id != ""
	})
	return id
}

// enqueueWith runs kelpie enqueue as a process, and returns its stderr.
func (p *nodeProcess) enqueueWith(t *testing.T, env []string, args ...string) string {
	t.Helper()
	program, err := os.Executable()
	noError(t, err)
	var stderr strings.Builder
	cmd := exec.Cmd{Path: program, Args: slices.Concat([]string{"kelpie", "enqueue"}, p.space, args), Stderr: &stderr,
		Env: slices.Concat(os.Environ(), []string{"TRACEPARENT=" + callerSpan}, env)}
	if err := cmd.Run(); err != nil {
		t.Fatalf("%v: %s", err, &stderr)
	}
	return stderr.String()
}

// startTraced starts a node, and returns a function that posts to its API.
func (p *nodeProcess) startTraced(t *testing.T, name string, args ...string) (post func(path, body string) []byte) {
	n := p.again(t, append(args, "--name", name, "--lease", "1m", "--http", "127.0.0.1:0", "--http-open")...)
	var line struct{ Message, Address string }
	for line.Message != "http listens" && n.log.Scan() {
		noError(t, json.Unmarshal(n.log.Bytes(), &line))
	}
	return func(path, body string) (text []byte) {
		redistest.Eventually(t, "the node accepts "+path, func() bool {
			r, err := http.NewRequest("POST", "http://"+line.Address+path, strings.NewReader(body))
			noError(t, err)
			r.Close, r.Header = true, http.Header{"Traceparent": {callerSpan}, "Content-Type": {"application/json"}}
			answer, err := http.DefaultClient.Do(r)
			noError(t, err)
			defer answer.Body.Close()
			text, err = io.ReadAll(answer.Body)
			return err == nil && answer.StatusCode/100 == 2
		})
		return text
	}
}

func TestTracesFollowWebhooksAndPrograms(t *testing.T) {
	t.Parallel()
	c, p, script := startCollector(t, "http/protobuf"), prepareNode(t), t.TempDir()+"/job.sh"
	noError(t, os.WriteFile(script, []byte(`printf '%s \377' "$TRACEPARENT"; exit 65`), 0o600))
	headers := make(chan string, 10)
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if headers <- r.Header.Get("Traceparent"); len(headers) == 1 {
			w.WriteHeader(http.StatusBadGateway)
		}
	}))
	defer receiver.Close()
	p.env = append(c.env, "OTEL_SERVICE_NAME=jobs")
	p.startTraced(t, "n1", "--command", "script=sh "+script)
	p.enqueueWith(t, c.env, "-k", "webhook", "--id", "hook", "--max-attempts", "2", `{"url":"`+receiver.URL+`"}`)
	p.enqueueWith(t, nil, "-k", "script", "--id", "script")

	send := c.await(t, "send default", "SPAN_KIND_PRODUCER", "parent="+callerSpan, "service.name=kelpie", "messaging.message.id=hook")
	first := c.await(t, "process default", "SPAN_KIND_CONSUMER", "parent="+send, "service.name=jobs", "failed=true", "error.type=failed", "kelpie.job.outcome=retried")
	second := c.await(t, "parent="+send, "link="+first, "failed=false", "kelpie.job.attempt=2", "kelpie.job.outcome=completed", "messaging.system=kelpie")
	for _, want := range []string{c.await(t, "POST", "parent="+first, "error.type=502"), c.await(t, "POST", "parent="+second, "http.response.status_code=200")} {
		if got := <-headers; got != want {
			t.Errorf("the receiver got %q, want %q", got, want)
		}
	}

	attempt := c.await(t, "process default", "parent="+callerSpan, "kelpie.job.kind=script", "kelpie.job.outcome=dead")
	program := c.await(t, "sh", "parent="+attempt, "process.exit.code=65", "failed=true")
	redistest.Eventually(t, "the failure has the output of the program and the plain name of the node", func() bool {
		job := p.kelpie(t, "jobs", "show", "script", "--json")
		return strings.Contains(job, program) && strings.Contains(job, `"n1"`) && !strings.Contains(job, attempt)
	})
}

func TestTracesFollowPullWorkersAcrossNodes(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	c, p := startCollector(t, "grpc"), prepareNode(t)
	p.env = c.env
	one, other := p.startTraced(t, "n1", "--workers", "off"), p.startTraced(t, "n2", "--workers", "off")
	one("/v1/jobs", `{"kind":"k","queue":"bulk"}`)
	one("/v1/queues/mail/jobs", `{"kind":"k"}`)
	c.await(t, "send bulk", "parent="+callerSpan)
	facts := []string{"process mail", "parent=" + c.await(t, "send mail", "parent="+callerSpan)}
	for _, outcome := range []string{"failed", "completed"} {
		var jobs []struct{ Lease, Traceparent string }
		redistest.Eventually(t, "the worker gets the job", func() bool {
			return json.Unmarshal(one("/v1/lease", `{"queues":["mail"],"wait":"5s","lease":"5m"}`), &jobs) == nil && len(jobs) == 1
		})
		other("/v1/lease/settle", fmt.Sprintf(`[{"lease":%q,"outcome":%q,"after":"0s"}]`, jobs[0].Lease, outcome))
		attempt := c.await(t, facts...)
		if attempt != jobs[0].Traceparent {
			t.Errorf("the worker got %q, want %q", jobs[0].Traceparent, attempt)
		}
		c.await(t, "settle mail", "parent="+attempt, fmt.Sprint("failed=", outcome == "failed"))
		facts = append(facts, "link="+attempt)
	}
}

func TestTracesWithWrongSettingsAndABrokenCollectorOnlyWarn(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	broken := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer broken.Close()
	p := prepareNode(t)
	p.env = []string{"OTEL_EXPORTER_OTLP_ENDPOINT=" + broken.URL, "OTEL_BSP_MAX_QUEUE_SIZE=-1", "OTEL_EXPORTER_OTLP_PROTOCOL=udp", "OTEL_EXPORTER_OTLP_TIMEOUT=5s",
		"OTEL_TRACES_SAMPLER=often", "OTEL_EXPORTER_OTLP_HEADERS=Bearer hunter2", "OTEL_RESOURCE_ATTRIBUTES=lonely", "TRACEPARENT=17"}
	n := p.again(t, "--command", "k=true")
	stderr := p.enqueueWith(t, p.env, "-k", "k", "--wait")
	for _, part := range []string{`QUEUE_SIZE "-1"`, "unsupported sampler", "partial resource", `TRACEPARENT "17"`, "spans are lost"} {
		if strings.Count(stderr, part) != 1 || strings.Contains(stderr, "hunter2") {
			t.Errorf("want %q once, and no secret:\n%s", part, stderr)
		}
	}
	n.signal(t, syscall.SIGTERM, "spans are lost")
	if code := n.end(t); code != 0 {
		t.Errorf("the node ended with %d", code)
	}
}
