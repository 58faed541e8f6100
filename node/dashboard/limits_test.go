package dashboard_test

import (
	"testing"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func TestAnOverrideIsShownAndReset(t *testing.T) {
	t.Parallel()
	c := newSite(t).start("n1", func(c *node.Config) {
		c.App, c.Limits = "shop", map[string]queue.Limits{"default": {Capacity: new(100)}}
	})
	c.until("/queues/default", "Capacity: 100 open jobs. Declared: capacity by app shop.").without("Reset limits")
	c.post("/queues/default/limit").confirm("capacity", "many").want(400, `Capacity "many"`)
	c.post("/queues/default/limit").confirm("capacity", "5", "dead_limit", "7").want(200)
	c.until("/queues/default", "Dead limit: 7.", "capacity is 5, but app shop declares 100.", "Reset limits")
	c.post("/queues/default/reset").confirm().want(200, "Reset the limits of queue default.")
	c.until("/queues/default", "Capacity: 100 open jobs. Dead limit: 7.").without("Reset limits")
	c.post("/queues/default/limit").confirm("retention", "7").want(400, `Retention "7": must be a duration`)
	c.post("/queues/default/limit").confirm("retention", "36h").want(200)
	c.until("/queues/default", "Default retention: 36h.")
}
