package api_test

import (
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testnode"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

const patience = 30 * time.Second

func TestMain(m *testing.M) {
	redistest.SideBySide(8)
	redistest.Main(m)
}

// site is a namespace in a real Redis, with a token file for its nodes.
type site struct {
	t         testing.TB
	redis     *redistest.Server
	prefix    string
	jobs      *queue.Client
	tokenFile string
	tokens    map[string]string // by name
}

func newSite(t testing.TB) *site { return siteOn(t, redistest.Shared(t)) }

func siteOn(t testing.TB, server *redistest.Server) *site {
	s := &site{t: t, redis: server, prefix: redistest.Prefix(t)}
	s.tokenFile, s.tokens = testnode.Tokens(t)
	s.jobs = must(queue.New(server.Client(t), queue.Options{Prefix: s.prefix}))
	t.Cleanup(func() { _ = s.jobs.Close() })
	return s
}

func must[T any](v T, err error) T { return testkit.Must(v, err) }

var check = testkit.Check

// client calls one node with one token. It checks each call against the OpenAPI document.
type client struct {
	*site
	url, token string
	http       *http.Client
	stop       func() error // drains and ends the node
}

// start runs a node as testnode.Start does, and returns a client with all rights.
func (s *site) start(name string, changes ...func(*node.Config)) client {
	s.t.Helper()
	address, stop := testnode.Start(s.t, s.jobs, node.Config{Redis: s.redis.URL(), Prefix: s.prefix, Name: name, HTTPTokens: s.tokenFile}, changes...)
	c := client{site: s, url: address, token: s.tokens["all"], http: &http.Client{Transport: &http.Transport{}, Timeout: 3 * patience}}
	c.stop = func() error { c.http.CloseIdleConnections(); return stop() }
	s.t.Cleanup(c.http.CloseIdleConnections)
	return c
}

// as returns a client with the token of this name; "" is none.
func (c client) as(name string) client {
	c.token = c.tokens[name]
	return c
}

// request makes a request from a call such as "GET /v1/queues", and names and values of headers.
func (c client) request(call string, body io.Reader, headers ...string) *http.Request {
	method, path, _ := strings.Cut(call, " ")
	r := must(http.NewRequestWithContext(c.t.Context(), method, c.url+path, body))
	if c.token != "" {
		r.Header.Set("Authorization", "Bearer "+c.token)
	}
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	return r
}

// answer is a whole answer. That of an event stream has no body.
type answer struct {
	t      testing.TB
	call   string
	status int
	header http.Header
	body   string
}

// do makes a call. Any goroutine may use it.
func (c client) do(call, body string, headers ...string) answer {
	c.t.Helper()
	r := c.request(call, strings.NewReader(body), headers...)
	a := c.raw(r)
	if strings.HasPrefix(r.URL.Path, "/v1/") && a.status != 0 {
		if err := c.document().check(r, body, a); err != nil {
			c.t.Errorf("%s does not fit the OpenAPI document: %.1500v", call, err)
		}
	}
	return a
}

// raw is do without the OpenAPI document.
func (c client) raw(r *http.Request) answer {
	c.t.Helper()
	a := answer{t: c.t, call: r.Method + " " + r.URL.RequestURI()}
	res, err := c.http.Do(r)
	if err == nil {
		defer res.Body.Close()
		if a.status, a.header = res.StatusCode, res.Header; res.Header.Get("Content-Type") != "text/event-stream" {
			var b []byte
			b, err = io.ReadAll(res.Body)
			a.body = string(b)
		}
	}
	if err != nil {
		c.t.Errorf("%s: %v", a.call, err)
	}
	return a
}

// want checks the status, and that the body has some parts.
func (a answer) want(status int, parts ...string) answer {
	a.t.Helper()
	if a.status != status || slices.ContainsFunc(parts, func(part string) bool { return !a.has(part) }) {
		a.t.Errorf("%s: %d %.1000s\nwant %d with %q", a.call, a.status, a.body, status, parts)
	}
	return a
}

func (a answer) has(part string) bool { return strings.Contains(a.body, part) }

func (a answer) without(parts ...string) {
	a.t.Helper()
	if slices.ContainsFunc(parts, a.has) {
		a.t.Errorf("%s: %.1000s\nwant none of %q", a.call, a.body, parts)
	}
}

// fields returns the values of all string fields with this name, at any depth.
func (a answer) fields(name string) (values []string) {
	for _, m := range regexp.MustCompile(`"`+name+`":"([^"]*)"`).FindAllStringSubmatch(a.body, -1) {
		values = append(values, m[1])
	}
	return values
}

// field returns the first of them, or "".
func (a answer) field(name string) string { return append(a.fields(name), "")[0] }

// until repeats a call until its answer has a part.
func (c client) until(call, part string) (a answer) {
	c.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(30 * time.Millisecond) {
		if a = c.do(call, ""); a.has(part) {
			return a
		} else if time.Now().After(deadline) {
			c.t.Fatalf("%s: %.1000s\nwant %q", call, a.body, part)
		}
	}
}
