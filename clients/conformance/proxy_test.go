package conformance

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

const (
	routeEnqueue   = "POST /v1/queues/{queue}/jobs"
	routeMany      = "POST /v1/jobs"
	routeJob       = "GET /v1/queues/{queue}/jobs/{id}"
	routePoll      = "POST /v1/lease"
	routeHeartbeat = "POST /v1/lease/heartbeat"
	routeSettle    = "POST /v1/lease/settle"
)

var transport = &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}

// proxy has one address for each node. It records all calls, and checks them against the document.
type proxy struct {
	t        *testing.T
	cluster  *cluster
	document *document
	urls     []string

	mu      sync.Mutex
	log     []call
	handler func(*exchange)
	changed chan struct{} // closed when the handler is replaced
}

// call is a request of a driver.
type call struct {
	node   int
	route  string
	key    string // Idempotency-Key
	body   string
	at     time.Time
	status int    // of the node; 0 if it has not answered
	answer string // of the node
	ended  bool

	leaving string // Kelpie-Leaving
	slots   string // Kelpie-Slots
	callID  string // Kelpie-Call
}

// exchange is a call that the proxy is handling.
type exchange struct {
	call
	proxy   *proxy
	index   int
	w       http.ResponseWriter
	r       *http.Request
	header  http.Header // of the node's answer
	changed <-chan struct{}
	spoiled bool // the test has changed the body so that the node refuses it
}

// newProxy starts a proxy. With a certificate it speaks TLS.
func newProxy(t *testing.T, c *cluster, certificate ...tls.Certificate) *proxy {
	p := &proxy{t: t, cluster: c, document: loadDocument(t, c), handler: (*exchange).pass, changed: make(chan struct{})}
	for i := range nodes {
		server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { p.serve(i, w, r) }))
		server.Config.ErrorLog = log.New(io.Discard, "", 0) // of handshakes that a test lets fail
		if len(certificate) > 0 {
			server.TLS = &tls.Config{Certificates: certificate}
			server.StartTLS()
		} else {
			server.Start()
		}
		t.Cleanup(func() { server.CloseClientConnections(); server.Close() })
		p.urls = append(p.urls, server.URL)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("the last calls:\n", p)
		}
	})
	return p
}

func (p *proxy) serve(node int, w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return // the driver has left
	}
	route, err := p.document.check(r, body)
	if err != nil {
		p.t.Errorf("%s %s does not fit /openapi.json: %.300v\n%.300s", r.Method, r.URL, err, body)
	}
	x := &exchange{proxy: p, w: w, r: r}
	p.mu.Lock()
	x.call = call{node: node, route: route, key: r.Header.Get("Idempotency-Key"), body: string(body), at: time.Now()}
	x.leaving, x.slots, x.callID = r.Header.Get("Kelpie-Leaving"), r.Header.Get("Kelpie-Slots"), r.Header.Get("Kelpie-Call")
	x.index, x.changed = len(p.log), p.changed
	p.log = append(p.log, x.call)
	handler := p.handler
	p.mu.Unlock()
	defer func() { x.ended = true; x.record() }()
	handler(x)
}

// handle gives all further calls to a handler, and drops those that hang.
func (p *proxy) handle(handler func(*exchange)) {
	p.mu.Lock()
	defer p.mu.Unlock()
	close(p.changed)
	p.handler, p.changed = handler, make(chan struct{})
}

// heal passes all further calls on.
func (p *proxy) heal() { p.handle((*exchange).pass) }

// breakIf gives the further calls that match to a fault, and passes the others on. match runs
// under a lock, so it can keep a state.
func (p *proxy) breakIf(match func(call) bool, fault func(*exchange)) {
	var mu sync.Mutex
	p.handle(func(x *exchange) {
		mu.Lock()
		broken := match(x.call)
		mu.Unlock()
		if broken {
			fault(x)
		} else {
			x.pass()
		}
	})
}

// breakNext gives the next n calls to a fault.
func (p *proxy) breakNext(n int, fault func(*exchange)) {
	p.breakIf(func(call) bool { n--; return n >= 0 }, fault)
}

// breakRoute gives all further calls of a route to a fault.
func (p *proxy) breakRoute(route string, fault func(*exchange)) {
	p.breakIf(func(c call) bool { return c.route == route }, fault)
}

// calls returns the calls of a route that arrived after a time.
func (p *proxy) calls(route string, after time.Time) (some []call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.log {
		if c.route == route && c.at.After(after) {
			some = append(some, c)
		}
	}
	return some
}

// all returns all calls of a route.
func (p *proxy) all(route string) []call { return p.calls(route, time.Time{}) }

// await returns the first call of a route that matches.
func (p *proxy) await(what, route string, match func(call) bool) (found call) {
	p.t.Helper()
	eventually(p.t, what, func() bool {
		calls := p.all(route)
		i := slices.IndexFunc(calls, match)
		if i >= 0 {
			found = calls[i]
		}
		return i >= 0
	})
	return found
}

func isOpen(c call) bool { return !c.ended }

func (p *proxy) String() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	var b strings.Builder
	for _, c := range p.log[max(0, len(p.log)-15):] {
		fmt.Fprintf(&b, "%s %s %s %.300s -> %d %.200s\n", c.at.Format("05.000"), nodeName(c.node), c.route, c.body, c.status, strings.TrimSpace(c.answer))
	}
	return b.String()
}

func (x *exchange) record() {
	x.proxy.mu.Lock()
	defer x.proxy.mu.Unlock()
	x.proxy.log[x.index] = x.call
}

// forward asks the node, and keeps its answer. Without an answer it drops the call.
func (x *exchange) forward() {
	address := x.proxy.cluster.nodes[x.node].address.Load()
	if address == nil {
		x.drop()
		return
	}
	ctx, cancel := context.WithCancel(x.r.Context())
	defer cancel()
	r := x.r.Clone(ctx)
	r.RequestURI, r.URL.Scheme, r.URL.Host = "", "http", *address
	r.Body, r.ContentLength, r.TransferEncoding = http.NoBody, int64(len(x.body)), nil
	if x.body != "" {
		r.Body = io.NopCloser(strings.NewReader(x.body))
	}
	response, err := transport.RoundTrip(r)
	if err != nil {
		x.drop()
		return
	}
	defer response.Body.Close()
	var answer bytes.Buffer
	if _, err := answer.ReadFrom(response.Body); err != nil {
		x.drop()
	}
	x.status, x.header, x.answer = response.StatusCode, response.Header, answer.String()
	x.record()
	if !x.spoiled && strings.HasPrefix(x.route, routePoll) && (x.status == http.StatusUnprocessableEntity || x.status == http.StatusRequestEntityTooLarge) {
		x.proxy.t.Errorf("the node refuses a call of the worker: %s\n%.300s", x.answer, x.body)
	}
}

// send answers with the status and the header of the node.
func (x *exchange) send(body string) {
	maps.Copy(x.w.Header(), x.header)
	x.w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	x.w.WriteHeader(x.status)
	_, _ = io.WriteString(x.w, body) // the driver may have left
}

// pass is the handler of a healthy proxy.
func (x *exchange) pass() { x.forward(); x.send(x.answer) }

// drop closes the connection. It does not return.
func (x *exchange) drop() { panic(http.ErrAbortHandler) }

// lose lets the node do its work, and drops its answer.
func (x *exchange) lose() { x.forward(); x.drop() }

// hang is silent until the driver leaves or the proxy gets another handler.
func (x *exchange) hang() {
	select {
	case <-x.r.Context().Done():
	case <-x.changed:
	}
	x.drop()
}

// cut sends half of the node's answer, and closes the connection.
func (x *exchange) cut() {
	x.forward()
	maps.Copy(x.w.Header(), x.header)
	x.w.WriteHeader(x.status)
	_, _ = io.WriteString(x.w, x.answer[:len(x.answer)/2]) // the driver may have left
	_ = http.NewResponseController(x.w).Flush()
	x.drop()
}

// reply answers in place of the node.
func (x *exchange) reply(status int, media, body string) {
	x.w.Header().Set("Content-Type", media)
	x.w.WriteHeader(status)
	_, _ = io.WriteString(x.w, body) // the driver may have left
}

// problem returns a fault that answers with an error of a node.
func problem(status int, name string, retryAfter time.Duration) func(*exchange) {
	return func(x *exchange) {
		if retryAfter > 0 {
			x.w.Header().Set("Retry-After", fmt.Sprint(retryAfter.Seconds()))
		}
		x.reply(status, "application/problem+json",
			fmt.Sprintf(`{"type":"/problems/%s","title":%[1]q,"status":%d,"detail":"the proxy says so","request_id":"1"}`, name, status))
	}
}

// page returns a fault that answers with HTML, as a load balancer does.
func page(status int) func(*exchange) {
	return func(x *exchange) { x.reply(status, "text/html", "<html><h1>Please try again later</h1></html>") }
}
