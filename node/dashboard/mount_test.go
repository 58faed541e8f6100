package dashboard_test

import (
	"bufio"
	"context"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/dashboard"
	"github.com/kelpiehq/kelpie/queue"
)

const base = "/admin/jobs"

var users = map[string]dashboard.User{
	"ada":   {Name: "Ada <ada@shop.example>", Roles: []dashboard.Role{dashboard.Read, dashboard.Payload, dashboard.Operate, dashboard.Enqueue}},
	"guest": {Name: "guest", Roles: []dashboard.Role{dashboard.Read}},
	"eve":   {Name: "eve"},
}

func userOfCookie(r *http.Request) dashboard.User {
	if c, err := r.Cookie("user"); err == nil {
		return users[c.Value]
	}
	return dashboard.User{}
}

func (s *site) mount(path string, authorize func(*http.Request) dashboard.User) *dashboard.Handler {
	h := must(dashboard.Mount(s.jobs, dashboard.MountOptions{BasePath: path, Authorize: authorize, Logger: slog.New(slog.DiscardHandler)}))
	s.t.Cleanup(h.Close)
	return h
}

// serve starts an application, and returns a client that is logged in as ada.
func (s *site) serve(h http.Handler, changes ...func(*httptest.Server)) client {
	server := httptest.NewUnstartedServer(h)
	for _, change := range changes {
		change(server)
	}
	if server.EnableHTTP2 {
		server.StartTLS()
	} else {
		server.Start()
	}
	s.t.Cleanup(server.Close)
	return client{site: s, url: server.URL, http: server.Client()}.loggedIn("ada")
}

func (c client) loggedIn(user string) client {
	c.http = &http.Client{Transport: c.http.Transport, Jar: must(cookiejar.New(nil)), Timeout: patience}
	c.http.Jar.SetCookies(must(url.Parse(c.url)), []*http.Cookie{{Name: "user", Value: user}})
	return c
}

// open begins a request, and returns when the header of its answer has come.
func (c client) open(method, address string, body io.Reader) *http.Response {
	c.t.Helper()
	r := must(http.NewRequestWithContext(c.t.Context(), method, c.url+address, body))
	r.Header.Set("Authorization", "Bearer "+c.token)
	res, err := c.http.Do(r)
	check(c.t, err)
	c.t.Cleanup(func() { _ = res.Body.Close() })
	return res
}

// call sends a body of unknown length to the API.
func (c client) call(method, address, body string) page {
	c.t.Helper()
	res := c.open(method, address, io.MultiReader(strings.NewReader(body)))
	text, err := io.ReadAll(res.Body)
	check(c.t, err)
	return page{c, res.StatusCode, res.Header, address, string(text), string(text)}
}

func TestMountChecksItsArguments(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	for _, path := range []string{"admin", "//", "/a//b", "/a/../b", "/a b", "/{id}", "/a?b", "https://a.example/b"} {
		if _, err := dashboard.Mount(s.jobs, dashboard.MountOptions{BasePath: path}); err == nil || !strings.Contains(err.Error(), "like /admin/jobs") {
			t.Errorf("base path %q: %v", path, err)
		}
	}
	if _, err := dashboard.Mount(nil, dashboard.MountOptions{}); err == nil {
		t.Error("a nil client was accepted")
	}
}

func TestAMountedHandlerAllowsOnlyWhatTheApplicationGrants(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	job := base + "/queues/mail/jobs/" + s.put(1, "mail", "echo", "secret")
	c := s.serve(s.mount(base, userOfCookie))
	for _, c := range []client{s.serve(s.mount(base, nil)).as("all"), c.loggedIn("eve"), c.loggedIn("").as("all")} {
		for _, path := range []string{"/", "/queues/mail", "/events", "/docs", "/openapi.json", "/v1/queues", "/v1/events", "/v1/ready"} {
			c.get(base+path).want(403, "no role").without(s.prefix, "kelpie token")
		}
		c.post(base+"/queues/mail/pause", "confirmed", "yes").want(403)
		c.call("POST", base+"/v1/queues/mail/jobs", `{"kind":"a"}`).want(403)
	}
	guest := c.loggedIn("guest")
	guest.get(job).want(200, "User guest").without("secret", "Log out")
	guest.post(base+"/queues/mail/pause", "confirmed", "yes").want(403, "User guest lacks the role operate.")
	guest.call("POST", base+"/v1/queues/mail/jobs", `{"kind":"a"}`).want(403, "user guest lacks the role enqueue")
	for _, from := range [][]string{{"Sec-Fetch-Site", "cross-site"}, {"Sec-Fetch-Site", "same-site"}, {"Origin", "https://other.example"}} {
		c.do("POST", base+"/queues/mail/pause", url.Values{"confirmed": {"yes"}}, from...).want(403, "another site")
		c.do("POST", base+"/v1/queues/mail/waiting/remove", nil, from...).want(403, "another origin").without("--http-origins")
	}
	for _, path := range []string{"/login", "/metrics", "/readyz"} {
		c.get(base + path).want(404)
	}
	for _, path := range []string{"/v1/lease", "/v1/lease/heartbeat", "/v1/lease/settle"} {
		c.call("POST", base+path, "{}").want(404, "/problems/no-node", "address of a node")
	}

	c.get(job).want(200, "secret", "User Ada &lt;ada@shop.example&gt;")
	c.post(base+"/queues/mail/pause").confirm().want(200, "Paused queue mail")
	c.call("PATCH", base+"/v1/queues/mail", `{"limit":3}`).want(200)
	if acts, ada := must(store.Of(s.jobs).AuditLog(t.Context(), 10)), users["ada"].Name; len(acts) != 2 || acts[0].Who != ada || acts[1].Who != ada {
		t.Errorf("audit log: %+v", acts)
	}
}

// The base path /jobs is also the path of a page, which a second strip would hide.
func TestARouterMayStripTheBasePath(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.addJobs(1, "echo", "", queue.JobOptions{Queue: "mail", ID: "order/7"})
	for name, router := range map[string]struct{ base, strips string }{
		"nothing": {"/jobs", ""}, "all": {"/jobs", "/jobs"}, "the last slash too": {"/jobs", "/jobs/"}, "a part": {base, "/admin"}, "at the root": {"", ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := *s
			s.t = t
			mux := http.NewServeMux()
			mux.Handle(router.base+"/", http.StripPrefix(router.strips, s.mount(router.base+"/", userOfCookie)))
			c := s.serve(mux)
			c.get(router.base).want(200, `data-page="overview" aria-current`)
			c.get(router.base+"/jobs").want(200, `data-page="jobs" aria-current`, `href="`+router.base+`/queues"`)
			c.get(router.base+"/queues/mail/jobs/order%2F7").want(200, "Timeline")
			c.get(router.base+"/v1/queues/mail/jobs/order%2F7").want(200, `"waiting"`)
		})
	}
}

func TestTemplatesAddTheBasePath(t *testing.T) {
	t.Parallel()
	found := 0
	for _, file := range must(filepath.Glob("templates/*")) {
		for _, address := range (page{body: string(must(os.ReadFile(file)))}).matches(addresses) {
			found++
			if !slices.ContainsFunc([]string{"{{base}}", "{{static ", "{{$.Docs}}", "#"}, func(start string) bool { return strings.HasPrefix(address, start) }) {
				t.Errorf("%s: %s lacks {{base}}", file, address)
			}
		}
	}
	if found < 50 {
		t.Errorf("only %d addresses were found", found)
	}
}

const addresses = `(?:href="|action="|src="|; url=)([^"]*)"`

// stayBelow fails the test if an answer leads the browser, or a cookie, out of the base path.
type stayBelow struct {
	http.RoundTripper
	t testing.TB
}

func (s stayBelow) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := s.RoundTripper.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	if to, err := res.Location(); err == nil && !isBelowBase(to.RequestURI()) {
		s.t.Errorf("%s leads to %s", r.URL, to)
	}
	for _, c := range res.Cookies() {
		if c.Path != base {
			s.t.Errorf("%s sets the cookie %s for %s", r.URL, c.Name, c.Path)
		}
	}
	return res, nil
}

func isBelowBase(address string) bool {
	return strings.HasPrefix(address, base+"/") && strings.Count(address, base+"/") == 1
}

// crawl opens one link and sends one form of each sort, and returns these sorts.
func (c client) crawl() map[string]bool {
	seen, values := map[string]bool{}, regexp.MustCompile(`[?#].*|[0-9a-f-]{36}`)
	var visit func(page)
	visit = func(p page) {
		for _, address := range p.matches(addresses) {
			switch sort := values.ReplaceAllString(strings.TrimPrefix(address, base), ""); {
			case address[0] != '#' && !isBelowBase(address):
				c.t.Errorf("%s has the address %s", p.address, address)
			case address[0] != '#' && !seen[sort] && sort != "/logout":
				seen[sort] = true
				next := c.get(address)
				if next.status == http.StatusNotFound {
					next = c.do("POST", address, nil, "Referer", c.url+p.address)
				}
				if next.has("There is no page") {
					c.t.Errorf("%s has the broken address %s", p.address, address)
				}
				visit(next)
			}
		}
	}
	visit(c.until(base+"/", "Retry 2", "nightly"))
	visit(c.until(base+"/jobs?wait=yes", "/queues/default/jobs/"))
	visit(c.get(base + "/find?q=a"))
	return seen
}

func TestNoAddressLeavesTheBasePath(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	s.putSchedule("nightly", "default")
	s.put(2, "default", "fail", "broken")
	daemon := s.start("n1", func(c *node.Config) { c.HTTPBasePath = base + "/" })
	s.awaitJobs("default", queue.Dead, 2)
	for _, c := range []client{daemon, s.serve(s.mount(base, userOfCookie))} {
		c.http = &http.Client{Transport: stayBelow{c.http.Transport, t}, Jar: c.http.Jar}
		seen := c.crawl()
		for _, sort := range []string{"/static/kelpie.js", "/docs", "/queues/default/jobs//payload", "/schedules/nightly/run", "/nodes/n1/drain"} {
			if !seen[sort] {
				t.Errorf("the crawl missed %s: %q", sort, slices.Sorted(maps.Keys(seen)))
			}
		}
		c.get(base+"/find?q=nightly").want(200, "Last runs")
		c.get(base + "/v1").want(404)
		c.get(base + "/a/..//audit").want(200)
		c.do("POST", base+"/queues/default/limit", nil, "Referer", c.url+base+"/audit").confirm("limit", "5").want(200, "<h1>Audit log")
		c.post(base+"/queues/default/limit", "back", "/../../app").confirm("limit", "0").want(200, `data-page="overview" aria-current`)
		c.get(base+"/openapi.json").want(200, `"servers":[{"url":"/admin/jobs"}]`)
		c.get(base+"/docs").want(200, "curl "+c.url+base+"/v1/")
		c.get(c.call("POST", base+"/v1/queues/mail/jobs", `{"kind":"a"}`).want(201).header.Get("Location")).want(200, `"waiting"`)
	}

	c := daemon.as("")
	c.http = &http.Client{Transport: stayBelow{c.http.Transport, t}, Jar: c.http.Jar}
	c.get(base+"/audit").want(200, `action="/admin/jobs/login"`, `name="next" value="/audit"`)
	c.post(base+"/login", "token", c.tokens["all"], "next", "/audit").want(200, "<h1>Audit log", `action="/admin/jobs/logout"`)
	c.post(base+"/logout").want(200, "Paste your token")
	secure := c.do("POST", base+"/login", url.Values{"token": {c.tokens["all"]}}, "X-Forwarded-Proto", "https", "Kelpie-Dialog", "1")
	if cookie := secure.header.Get("Set-Cookie"); !strings.HasPrefix(cookie, "__Secure-") {
		t.Errorf("browsers refuse the cookie %q", cookie)
	}
	for _, path := range []string{"/livez", "/metrics"} {
		c.get(path).want(200)
		c.get(base + path).want(404)
	}
	daemon.get("/v1/queues").want(200, `"default"`)
}

// Wrappers of a ResponseWriter, as middleware has them.
type (
	opaque     struct{ http.ResponseWriter }
	flushing   struct{ http.ResponseWriter }
	unwrapping struct{ http.ResponseWriter }
)

func (w flushing) Flush()                        { w.ResponseWriter.(http.Flusher).Flush() }
func (w unwrapping) Unwrap() http.ResponseWriter { return w.ResponseWriter }

func wrapped[W ~struct{ http.ResponseWriter }](next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { next.ServeHTTP(any(W{w}).(http.ResponseWriter), r) })
}

func TestStreamsOutlastTheWriteTimeout(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	for name, http2 := range map[string]bool{"HTTP1": false, "HTTP2": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			id := s.addJobs(1, "echo", "", queue.JobOptions{Await: true})[0]
			c := s.serve(wrapped[unwrapping](s.mount(base, userOfCookie)), func(s *httptest.Server) {
				s.EnableHTTP2, s.Config.WriteTimeout = http2, 3*time.Second
			})
			events := bufio.NewScanner(c.open("GET", base+"/events", nil).Body)
			start := time.Now()
			c.get(base+"/v1/jobs/"+id+"?wait=3100ms").want(200, `"waiting"`)
			if waited := time.Since(start); waited < 3*time.Second {
				t.Errorf("the wait ended after %v", waited)
			}
			for range 2 * 9 { // an event has two lines, and two events come in a second
				if !events.Scan() {
					t.Fatal("the stream ended:", events.Err())
				}
			}
		})
	}
}

func TestAMiddlewareThatHidesItsWriter(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	h := s.mount(base, userOfCookie)
	plain := s.serve(wrapped[opaque](h))
	plain.get(base+"/events").want(200, "data: refresh")
	plain.get(base+"/v1/events").want(500, "Unwrap")
	for _, c := range []client{plain, s.serve(wrapped[flushing](h))} {
		c.call("POST", base+"/v1/jobs", strings.Repeat(`{"kind":"a"}`+"\n", 1500)).want(200, `"stored":1500,"failed":0`)
	}

	id := s.addJobs(1, "echo", "", queue.JobOptions{Await: true})[0]
	ctx := context.WithValue(t.Context(), http.ServerContextKey, &http.Server{WriteTimeout: 100 * time.Millisecond})
	for _, path := range []string{"/events", "/v1/events", "/v1/jobs/" + id + "?wait=1m"} {
		ctx, cancel := context.WithTimeout(ctx, patience)
		w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", base+path, nil) // a recorder has only Flush
		r.AddCookie(&http.Cookie{Name: "user", Value: "ada"})
		if h.ServeHTTP(w, r); w.Code != http.StatusOK || ctx.Err() != nil {
			t.Errorf("%s did not end before the write timeout: %d %s", path, w.Code, w.Body)
		}
		cancel()
	}
}

func TestStreamsEndWithTheirServer(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	id := s.addJobs(1, "echo", "", queue.JobOptions{Await: true})[0]
	arrived := make(chan bool, 1)
	h := s.mount(base, func(r *http.Request) dashboard.User {
		if r.URL.Path == base+"/v1/jobs/"+id {
			arrived <- true
		}
		return userOfCookie(r)
	})
	var server *http.Server
	c, other := s.serve(h, func(s *httptest.Server) { server = s.Config }), s.serve(h)
	c.open("GET", base+"/events", nil)
	bufio.NewScanner(c.open("GET", base+"/v1/events?what=counts,ended", nil).Body).Scan()
	upload, send := io.Pipe()
	defer send.Close()
	go func() { _, _ = io.WriteString(send, `{"kind":"a"}`+"\n") }()
	c.open("POST", base+"/v1/jobs", upload)
	stopped := make(chan error, 1)
	go func() {
		<-arrived
		ctx, cancel := context.WithTimeout(t.Context(), patience)
		defer cancel()
		stopped <- server.Shutdown(ctx)
	}()
	c.get(base+"/v1/jobs/"+id+"?wait=1m").want(200, `"waiting"`)
	check(t, <-stopped)

	events := other.open("GET", base+"/events", nil)
	h.Close()
	if text, err := io.ReadAll(events.Body); err != nil || !strings.Contains(string(text), "refresh") {
		t.Errorf("the stream of the other server: %q, %v", text, err)
	}
	other.get(base + "/").want(503)
}
