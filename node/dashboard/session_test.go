package dashboard_test

import (
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/webstore"
)

// withCookie sends a request as a proxy with TLS passes it on, with no other cookie and no token.
func (c client) withCookie(cookie, method, address string, form url.Values) page {
	c.t.Helper()
	c.http = &http.Client{Transport: c.http.Transport}
	return c.as("").do(method, address, form, "X-Forwarded-Proto", "https", "Cookie", cookie, "Kelpie-Dialog", "1")
}

// session logs in through a proxy, and returns the cookie as NAME=VALUE.
func (c client) session() string {
	c.t.Helper()
	p := c.withCookie("", "POST", "/login", url.Values{"token": {c.tokens["all"]}}).want(204)
	cookie, _, _ := strings.Cut(p.header.Get("Set-Cookie"), ";")
	return cookie
}

func (c client) accepts(cookie string) bool {
	return c.withCookie(cookie, "HEAD", "/events", nil).status == http.StatusOK
}

func (c client) logOut(cookie string) {
	c.t.Helper()
	if p := c.withCookie(cookie, "POST", "/logout", nil).want(204); !strings.Contains(p.header.Get("Set-Cookie"), "Max-Age=0") {
		c.t.Errorf("the logout keeps the cookie: %q", p.header.Get("Set-Cookie"))
	}
}

func TestACookieIsNoToken(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	cookie := c.session()
	name, value, _ := strings.Cut(cookie, "=")
	if strings.Contains(cookie, "klp_") || !c.accepts(cookie) {
		t.Fatalf("cookie %q", cookie)
	}
	c.as("").get("/v1/queues", "Authorization", "Bearer "+value).want(401)
	c.withCookie(cookie, "GET", "/v1/queues", nil).want(401)
	c.as("").post("/login", "token", value).want(401)
	hash := access.HashOf(c.tokens["all"])
	for what, forged := range map[string]string{
		"the token":                c.tokens["all"],
		"a changed session":        value[:20] + "AAAAAAAA" + value[28:],
		"the hash in a token file": access.NewSession(hash),
	} {
		if c.accepts(name + "=" + forged) {
			t.Errorf("%s works as a cookie", what)
		}
	}
}

func TestALogoutEndsOneSessionOnAllNodes(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	n1, n2 := s.start("n1"), s.start("n2")
	ended, other := n1.session(), n1.session()
	if !n2.accepts(ended) {
		t.Fatal("another node refuses the session")
	}
	n1.logOut(ended)
	n2.withCookie(ended, "POST", "/queues/default/pause", url.Values{"confirmed": {"yes"}})
	if must(s.jobs.Queue(t.Context(), "default")).Paused {
		t.Error("a copy of the cookie can act after the logout")
	}
	for i, c := range []client{n1, n2, s.start("n3")} {
		if c.accepts(ended) || !c.accepts(other) {
			t.Errorf("node %d: ended session %v, other session %v", i+1, c.accepts(ended), c.accepts(other))
		}
	}
}

func TestSessionsWorkWhileRedisIsDownOrFull(t *testing.T) {
	t.Parallel()
	s := siteOn(t, redistest.Dedicated(t))
	n1, n2 := s.withoutNode(), s.withoutNode()
	before := n1.session()
	s.redis.Kill()
	during := n1.session()
	if !n2.accepts(before) || !n2.accepts(during) {
		t.Fatal("a session needs Redis")
	}
	n1.logOut(before)
	if n1.accepts(before) {
		t.Error("the node of the logout still accepts the session")
	}
	s.redis.Restart() // n1 gets no further request
	redistest.Eventually(t, "the other node knows the logout", func() bool { return !n2.accepts(before) })

	s.redis.Config("maxmemory", "1")
	whileFull := n1.session()
	n1.logOut(during)
	if !n2.accepts(whileFull) {
		t.Error("a login needs free memory")
	}
	redistest.Eventually(t, "a full Redis has taken the logout", func() bool { return !n2.accepts(during) })
}

func TestALogoutLastsWhenManyOthersFollow(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	n1 := s.withoutNode()
	ended := n1.session()
	n1.logOut(ended)
	later := webstore.Logouts{}
	for i := range 1200 {
		later[fmt.Sprint("s", i)] = time.Now().UnixMilli() + 1
	}
	must(webstore.Of(s.jobs).ExchangeLogouts(t.Context(), later, 2000, time.Hour))
	n2 := s.withoutNode()
	if n2.accepts(ended) {
		t.Error("the session is valid again")
	}
	if n := store.Of(s.jobs).Redis.ZCard(t.Context(), store.Of(s.jobs).Keys.Shared("logouts")).Val(); n != 1000 {
		t.Errorf("Redis keeps %d logouts", n)
	}
	redistest.Eventually(t, "a new login works", func() bool { return n2.accepts(n2.session()) })
}

func TestOnLoopbackThePagesMoveAndEachPortHasItsLogin(t *testing.T) {
	t.Parallel()
	first, second := newSite(t).start("n1").as(""), newSite(t).start("n1").as("")
	second.http.Jar = first.http.Jar
	elsewhere := must(url.Parse("http://127.0.0.1:8000/"))
	first.http.Jar.SetCookies(elsewhere, []*http.Cookie{{Name: "kelpie-token", Value: first.tokens["all"], Path: "/"}})

	if p := first.get("/dead?queue=a").want(200, "Paste your token"); p.address != "/kelpie/login?next=%2Fdead%3Fqueue%3Da" {
		t.Errorf("the login is at %s", p.address)
	}
	first.post("/login", "token", first.tokens["all"])
	second.post("/kelpie/login", "token", second.tokens["read"])
	second.get("/kelpie").want(200, "Token read")
	first.get("/audit").want(200, "Token all", `href="/kelpie/queues"`, `href="/docs"`)
	first.get("/kelpie//audit").want(200, "Token all")
	if sent := first.http.Jar.Cookies(elsewhere); len(sent) > 0 {
		t.Errorf("another local server gets %v", sent)
	}
	second.post("/logout")
	first.get("/").want(200, "Token all")

	for _, headers := range [][]string{{"X-Forwarded-Proto", "https"}, {"Authorization", "Bearer " + first.tokens["all"]}} {
		if p := first.get("/audit", headers...); strings.HasPrefix(p.address, "/kelpie") || p.has("/kelpie/") {
			t.Errorf("with %s the pages have moved to %s", headers[0], p.address)
		}
	}
}
