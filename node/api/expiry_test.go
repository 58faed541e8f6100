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
