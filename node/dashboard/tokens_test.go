package dashboard_test

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/node"
)

func TestAnExpiredTokenEndsTheLoginAndSaysSo(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	secret, line := access.NewToken(access.Caller{Name: "ops", Roles: access.Roles, Queues: []string{"*"}})
	s.tokens["ops"] = secret
	check(t, os.WriteFile(s.tokenFile, []byte(line+" expires="+access.FormatExpiry(time.Now().Add(time.Hour))), 0o600))
	c := s.start("n1").as("")
	c.post("/login", "token", secret).want(200, "Token ops")
	c.until("/", "Token ops expires on", "kelpie token revoke")
	events := c.as("ops").events()
	check(t, os.WriteFile(s.tokenFile+".new", []byte(line+" expires=2020-03-01"), 0o600))
	check(t, os.Rename(s.tokenFile+".new", s.tokenFile))
	for events.Scan() {
	}
	check(t, events.Err())
	const expired = "Token ops has expired on 2020-03-01 at 00:00:00 UTC."
	c.get("/audit", "Kelpie-Part", "cluster").want(204)
	c.get("/audit").want(401, expired, `name="next" value="/audit"`)
	c.get("/audit").want(200, "Paste your token").without(expired)
	c.post("/login", "token", secret).want(401, expired)
	c.get("/metrics").want(200, "kelpie_http_refused_tokens_total 4\n")
}

// That is what a node sees of a browser behind "ssh -L".
func TestALoginFromTheOwnAddressNeedsNoTLS(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "node.pem")
	check(t, os.WriteFile(path, []byte(must(certs.Issue(must(certs.NewAuthority("test")), "127.0.0.1"))), 0o600))
	c := newSite(t).start("n1", func(c *node.Config) { c.HTTPCert, c.HTTPKey = path, path }).as("")
	c.post("/login", "token", c.tokens["all"]).want(200, "Token all")
	c.get("/audit").want(200, "<h1>Audit log")
}
