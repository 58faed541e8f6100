package dashboard_test

import (
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/node"
)

func TestLoginAndLogout(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1").as("")
	c.get("/queues?q=a").want(200, "Log in", `name="next" value="/queues?q=a"`).without(c.prefix)
	c.post("/login", "token", "klp_wrong").want(401, "not in the token file").without("klp_wrong")
	c.post("/login", "token", "ops read * sha256:00").want(401, "begins with klp_")
	c.post("/login", "token", c.tokens["enqueue"]).want(403, "lacks the role read")
	c.post("/login", "token", " "+c.tokens["read"]+"\r\n", "next", "/audit").want(200, "<h1>Audit log", "Token read")
	c.get("/v1/queues").want(401)
	c.post("/logout")
	c.get("/").want(200, "Log in")
}

func TestTheCookieNeedsAPrivateConnection(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1").as("")
	form := url.Values{"token": {c.tokens["all"]}}
	if p := c.do("POST", "/login", form, "X-Forwarded-Proto", "http").want(403, "--http-cert", "ssh -L 9746:"+strings.TrimPrefix(c.url, "http://")+" HOST"); p.header["Set-Cookie"] != nil {
		t.Errorf("plain HTTP through a proxy got a cookie")
	}
	cookie := c.do("POST", "/login", form, "X-Forwarded-Proto", "https", "Kelpie-Dialog", "1").want(204).header.Get("Set-Cookie")
	if !strings.HasPrefix(cookie, "__Host-") || !strings.HasSuffix(cookie, "HttpOnly; Secure; SameSite=Strict") {
		t.Errorf("cookie %q", cookie)
	}
	cookie, _, _ = strings.Cut(cookie, ";")
	c.start("n2").as("").get("/", "X-Forwarded-Proto", "https", "Cookie", cookie).want(200, "Token all")
}

func TestARevokedTokenEndsPagesAndEvents(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1").as("")
	c.post("/login", "token", c.tokens["all"]).want(200, "Token all")
	events := c.events()
	_, line := access.NewToken(access.Caller{Name: "other", Roles: access.Roles, Queues: []string{"*"}})
	check(t, os.WriteFile(c.tokenFile, []byte(line), 0o600))
	for events.Scan() {
	}
	check(t, events.Err())
	c.until("/", "Paste your token")
}

func TestANodeWithoutTokens(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	closed := s.start("closed", func(c *node.Config) { c.HTTPTokens = "" })
	closed.get("/").want(404, "kelpie token new").without(s.prefix)
	closed.post("/livez").want(405)
	open := s.start("open", func(c *node.Config) { c.HTTPTokens, c.HTTPOpen = "", true }).as("")
	open.get("/", "X-Forwarded-Proto", "https").want(401, "kelpie token new")
	open.put(1, "mail", "echo", "")
	open.post("/queues/mail/pause").confirm().without("Log out")
	open.until("/audit", "http-open paused queue mail")
}

func TestActionsNeedTheRoleAndThisOrigin(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	for _, address := range strings.Fields(`/silence /unsilence /nodes/n1/drain /nodes/n1/resume
		/queues/default/pause /queues/default/resume /queues/default/limit /queues/default/remove
		/queues/default/groups/pause /queues/default/groups/resume /queues/default/groups/limit /queues/default/groups/reset
		/schedules/s/run /schedules/s/pause /schedules/s/resume /schedules/s/remove /flows/f/retry /flows/f/cancel /flows/f/remove`) {
		role := "operate"
		if address == "/schedules/s/run" {
			role = "retry"
		}
		c.as("payload").post(address, "confirmed", "yes").want(403, "lacks the role "+role)
		c.do("POST", address, url.Values{"confirmed": {"yes"}}, "Sec-Fetch-Site", "cross-site").want(403, "another site")
		c.get(address + "?confirmed=yes").want(404)
	}
	if policy := c.as("work").get("/").want(403).header.Get("Content-Security-Policy"); !strings.HasPrefix(policy, "default-src 'none';") {
		t.Errorf("policy %q", policy)
	}
}
