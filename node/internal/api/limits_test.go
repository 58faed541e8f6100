package api_test

import (
	"testing"

	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestLimitsAreSetBeforeTheFirstJobAndOverridesAreReset(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1", func(c *node.Config) {
		c.App, c.Limits = "shop", map[string]queue.Limits{"default": {Active: new(9), Capacity: new(100)}}
	})
	c.do("PATCH /v1/queues/mail", `{"capacity":5}`).want(404)
	c.do("PATCH /v1/queues/mail", `{"create":true,"capacity":1000000001}`).want(422, "body.capacity")
	c.do("PATCH /v1/queues/mail", `{"create":true,"rate":"fast"}`).want(422, "body.rate")
	c.as("read").do("PATCH /v1/queues/mail", `{"create":true}`).want(403)
	c.do("GET /v1/queues/mail", "").want(404)
	c.do("PATCH /v1/queues/mail", `{"create":true,"capacity":5,"dead_limit":6}`).want(200, `"capacity":5,"dead_limit":6}`)
	c.do("PATCH /v1/queues/mail", `{"retention":"-1h"}`).want(422, "body.retention")
	c.do("PATCH /v1/queues/mail", `{"retention":3600}`).want(422, "body.retention")
	c.do("PATCH /v1/queues/mail", `{"retention":"168h"}`).want(200, `"dead_limit":6,"retention":"7d"}`)

	testkit.Eventually(t, "the limits are declared", func() bool { q, _ := c.jobs.Queue(t.Context(), "default"); return q.Limit == 9 })
	c.do("PATCH /v1/queues/default", `{"limit":1,"capacity":0}`).want(200)
	c.do("GET /v1/queues/default", "").want(200, `{"setting":"capacity","app":"shop","declared":"100","effective":"0","overridden":true}`)
	c.do("PATCH /v1/queues/default", `{"reset":true,"limit":2}`).want(200, `"limit":2,`, `"capacity":100,`)
	c.do("GET /v1/audit", "").want(200, "create queue", "capacity 5, dead limit 6", "retention 7d", "reset limits")
}
