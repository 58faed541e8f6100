package api_test

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/access"
)

func TestOpenCallsEndWithTheirToken(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ line, want string }{
		"it is revoked": {"# %s", "not in the token file"},
		"it expires":    {"%s expires=2020-03-01", "token shop has expired on 2020-03-01 at 00:00:00 UTC"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite(t)
			secret, line := access.NewToken(access.Caller{Name: "shop", Roles: access.Roles, Queues: []string{"*"}})
			others := string(must(os.ReadFile(s.tokenFile)))
			write := func(line string) {
				check(t, os.WriteFile(s.tokenFile+".new", []byte(others+line), 0o600))
				check(t, os.Rename(s.tokenFile+".new", s.tokenFile))
			}
			write(line)
			s.tokens["shop"] = secret
			c := s.start("n1")
			c.do("POST /v1/jobs?queue=mail", `{"kind":"a","id":"j","await":true}`).want(200)
			shop, start := c.as("shop"), time.Now()
			var calls sync.WaitGroup
			calls.Go(func() { shop.do("GET /v1/jobs/j?wait=60s", "").want(401, tt.want) })
			c.until("GET /metrics", `kelpie_http_token_last_used_timestamp_seconds{token="shop"}`)
			calls.Go(func() { shop.do("POST /v1/lease", `{"queues":["empty"],"wait":"60s"}`).want(401, tt.want) })
			c.until("GET /metrics", "kelpie_pull_polls 1")
			e := shop.events("")
			write(fmt.Sprintf(tt.line, line))
			calls.Wait()
			redistest.Eventually(t, "the stream ends", e.ended.Load)
			if took := time.Since(start); took >= time.Minute {
				t.Errorf("the calls have ended after %v", took)
			}
			c.problem(shop.do("GET /v1/queues", ""), 401, "unauthorized", tt.want)
			c.do("GET /metrics", "").want(200, "kelpie_http_refused_tokens_total 4\n")
		})
	}
}

func TestAnExpiredTokenOnlyFinishesItsLeases(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	secret, line := access.NewToken(access.Caller{Name: "shop", Roles: access.Roles, Queues: []string{"mail"}})
	oldSecret, oldLine := access.NewToken(access.Caller{Name: "old", Roles: access.Roles, Queues: []string{"*"}, Expires: time.Now().Add(-time.Hour)})
	others := string(must(os.ReadFile(s.tokenFile))) + oldLine + "\n"
	write := func(line string) {
		check(t, os.WriteFile(s.tokenFile+".new", []byte(others+line), 0o600))
		check(t, os.Rename(s.tokenFile+".new", s.tokenFile))
	}
	write(line)
	s.tokens["shop"], s.tokens["old"] = secret, oldSecret
	a, b := s.startGateway("a"), s.startGateway("b")
	for range 2 {
		a.do("POST /v1/queues/mail/jobs", `{"kind":"send"}`).want(201)
	}
	a.do("POST /v1/queues/other/jobs", `{"kind":"send"}`).want(201)
	first, second := a.as("shop").leaseMail(), a.as("shop").leaseMail()
	foreign := a.do("POST /v1/lease", `{"queues":["other"],"wait":"30s","lease":"1h"}`).field("lease")

	write(line + " expires=2020-03-01")
	for _, c := range []client{a, b} {
		shop, old := c.as("shop"), c.as("old")
		shop.until("GET /v1/queues", "has expired")
		shop.do("POST /v1/lease", leaseMail).want(401, "has expired")
		shop.do("POST /v1/queues/mail/jobs", `{"kind":"send"}`).want(401, "has expired")
		shop.do("POST /v1/lease/heartbeat", entry(first, "")).want(200, `"ok"`)
		shop.save(first, 1, "page", "1").want(200, `"new":true`)
		shop.load(first).want(200, `"page":1`)
		shop.load(foreign).want(403, "queue other")

		old.load(first).want(401, "has expired") // the lease is from after its expiry
		old.do("POST /v1/lease/heartbeat", entry(first, "")).want(401, "has expired")
		old.do("POST /v1/lease/settle", entry(first, `,"outcome":"completed"`)).want(401, "has expired")
	}
	b.as("shop").settleAs(first, `"completed"`)
	a.until("GET /metrics", `kelpie_http_token_left_seconds{token="shop"} -`)

	write("")
	b.as("shop").until("GET /v1/queues", "not in the token file")
	b.as("shop").do("POST /v1/lease/settle", entry(second, `,"outcome":"completed"`)).want(401, "not in the token file")
}

func TestAFailureOfAnExpiredTokenSpendsNoAttempt(t *testing.T) {
	t.Parallel()
	s := newSite(t)
	secret, line := access.NewToken(access.Caller{Name: "shop", Roles: access.Roles, Queues: []string{"mail"}})
	others := string(must(os.ReadFile(s.tokenFile)))
	check(t, os.WriteFile(s.tokenFile, []byte(others+line), 0o600))
	s.tokens["shop"] = secret
	a := s.startGateway("a")
	shop := a.as("shop")
	a.do("POST /v1/queues/mail/jobs", `{"kind":"send","id":"once","max_attempts":1}`).want(201)
	once := shop.leaseMail()
	a.do("POST /v1/queues/mail/jobs", `{"kind":"send","id":"usual"}`).want(201)
	usual := shop.leaseMail()

	check(t, os.WriteFile(s.tokenFile+".new", []byte(others+line+" expires=2020-03-01"), 0o600))
	check(t, os.Rename(s.tokenFile+".new", s.tokenFile))
	shop.until("GET /v1/queues", "has expired")
	shop.settleAs(once, `"failed"`)
	shop.settleAs(usual, `"dead"`)
	a.do("GET /v1/queues/mail/jobs/once", "").want(200, `"state":"dead"`)
	a.do("POST /v1/lease", leaseMail).want(200, `"id":"usual"`, `"attempt":1`)
}
