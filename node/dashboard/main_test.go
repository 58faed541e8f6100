package dashboard_test

import (
	"html"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testnode"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

const patience = 30 * time.Second

func TestMain(m *testing.M) {
	if len(os.Args) == 4 && os.Args[1] == "victim" {
		runVictim(os.Args[2], os.Args[3])
	}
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
	s.tokenFile, s.tokens = testnode.Tokens(t, access.Payload, access.Operate, access.Retry)
	s.jobs = must(queue.New(server.Client(t), queue.Options{Prefix: s.prefix}))
	t.Cleanup(func() { _ = s.jobs.Close() })
	return s
}

func must[T any](v T, err error) T { return testkit.Must(v, err) }

var check = testkit.Check

// client is a browser without JavaScript at one node. It keeps cookies and follows redirects.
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
	c := client{site: s, url: address, token: s.tokens["all"], http: &http.Client{Transport: &http.Transport{}, Jar: must(cookiejar.New(nil)), Timeout: 3 * patience}}
	c.stop = func() error { c.http.CloseIdleConnections(); return stop() }
	s.t.Cleanup(c.http.CloseIdleConnections)
	return c
}

// as returns a client with the token of this name; "" is none.
func (c client) as(name string) client {
	c.token = c.tokens[name]
	return c
}

// page is an answer. text is its body without tags, with single spaces.
type page struct {
	c                   client
	status              int
	header              http.Header
	address, body, text string
}

var tags = regexp.MustCompile(`<[^>]*>`)

// do sends a request with names and values of headers.
func (c client) do(method, address string, form url.Values, headers ...string) page {
	c.t.Helper()
	r := must(http.NewRequestWithContext(c.t.Context(), method, c.url+address, strings.NewReader(form.Encode())))
	r.Header.Set("Accept", "text/html")
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
	if c.token != "" {
		r.Header.Set("Authorization", "Bearer "+c.token)
	}
	for pair := range slices.Chunk(headers, 2) {
		r.Header.Set(pair[0], pair[1])
	}
	res, err := c.http.Do(r)
	check(c.t, err)
	defer res.Body.Close()
	body := string(must(io.ReadAll(res.Body)))
	text := html.UnescapeString(strings.Join(strings.Fields(tags.ReplaceAllString(body, " ")), " "))
	return page{c, res.StatusCode, res.Header, res.Request.URL.RequestURI(), body, text}
}

func (c client) get(address string, headers ...string) page {
	c.t.Helper()
	return c.do("GET", address, nil, headers...)
}

// post sends a form with names and values of fields.
func (c client) post(address string, fields ...string) page {
	c.t.Helper()
	form := url.Values{}
	for pair := range slices.Chunk(fields, 2) {
		form.Add(pair[0], pair[1])
	}
	return c.do("POST", address, form)
}

var hiddenFields = regexp.MustCompile(`<input type="hidden" name="([^"]*)" value="([^"]*)"`)

// confirm answers the question on the page, with names and values of its visible fields.
func (p page) confirm(fields ...string) page {
	p.c.t.Helper()
	for _, m := range hiddenFields.FindAllStringSubmatch(p.want(200, `<form id="ask"`).body, -1) {
		fields = append(fields, m[1], html.UnescapeString(m[2]))
	}
	return p.c.post(p.address, fields...)
}

// has looks in the HTML and in the text.
func (p page) has(part string) bool {
	return strings.Contains(p.body, part) || strings.Contains(p.text, part)
}

func (p page) lacks(part string) bool { return !p.has(part) }

func (p page) want(status int, parts ...string) page {
	p.c.t.Helper()
	if p.status != status || slices.ContainsFunc(parts, p.lacks) {
		p.c.t.Errorf("%s: %d %.2000s\nwant %d with %q", p.address, p.status, p.text, status, parts)
	}
	return p
}

func (p page) without(parts ...string) page {
	p.c.t.Helper()
	if i := slices.IndexFunc(parts, p.has); i >= 0 {
		p.c.t.Errorf("%s: %.2000s\nwant no %q", p.address, p.text, parts[i])
	}
	return p
}

// until loads a page until it has all parts.
func (c client) until(address string, parts ...string) page {
	c.t.Helper()
	for deadline := time.Now().Add(patience); ; time.Sleep(100 * time.Millisecond) {
		if p := c.get(address); !slices.ContainsFunc(parts, p.lacks) {
			return p
		} else if time.Now().After(deadline) {
			c.t.Fatalf("%s: %d %.2000s\nwant %q", address, p.status, p.text, parts)
		}
	}
}
