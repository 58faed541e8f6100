package api_test

import (
	"testing"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAFullQueueRefusesEachJobAndKeepsItsKeyFree(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1")
	const one, many, job = "POST /v1/queues/bulk/jobs", "POST /v1/jobs?queue=bulk", `{"kind":"a"}` + "\n"
	limit := func(n int) {
		if err := c.jobs.SetLimits(t.Context(), "bulk", queue.Limits{Capacity: new(n)}); err != nil {
			t.Fatal(err)
		}
	}
	first := c.do(one, job, "Idempotency-Key", "first").want(201).field("id")
	limit(1)
	if a := c.do(one, job, "Idempotency-Key", "second").want(429, "/problems/queue-full"); a.header.Get("Retry-After") != "1" {
		t.Errorf("the headers are %v", a.header)
	}
	c.do(one, job, "Idempotency-Key", "first").want(200, first) // a repeat after a lost answer
	c.do(many, job+job).want(429, "/problems/queue-full", "line 2")
	c.do(many, job+`{"kind":"a","priority":12}`).want(200, `"queue_full":true`, "must be 0 to 9", `"stored":0,"failed":2`)
	c.do(many, job+`{"kind":"a","queue":"other"}`).want(200, `"queue_full":true`, `"stored":1,"failed":1`)

	limit(3)
	c.do(one, job, "Idempotency-Key", "second").want(201)
	c.do(many, job+job, "Idempotency-Key", "both").want(200, `"queue_full":true`, `"stored":1,"failed":1`)
	limit(4)
	c.do(many, job+job, "Idempotency-Key", "both").want(200, `"existed":true`, `"stored":2,"failed":0`)
	c.do("GET /v1/queues/bulk", "").want(200, `"enqueued":4`, `"refused":6`)
	serving := c.start("n2", func(c *node.Config) { c.Queues = []node.Queue{{Name: "bulk"}} })
	serving.until("GET /metrics", `kelpie_queue_moves_total{move="refused",queue="bulk"} 6`)
}
