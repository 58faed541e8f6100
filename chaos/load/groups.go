package load

import (
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// A scenario with groups spreads its jobs over eight groups in each queue. Five stand for tenants and have no
// order. The other three are ordered: strictly, with dead jobs skipped, or with a mix of orders. So the judge sees
// limits, holds and order act on the same queue.

// Groups are the names of the groups in each queue that has groups.
var Groups = []string{"tenant:1", "tenant:2", "tenant:3", "tenant:4", "tenant:5", "strict", "skip-dead", "mixed"}

// orders lists for each ordered group the orders from which its jobs draw.
var orders = map[string][]queue.Order{
	"strict": {queue.OrderStrict}, "skip-dead": {queue.OrderSkipDead}, "mixed": {"", "", queue.OrderStrict, queue.OrderSkipDead},
}

// holding is how many of a thousand jobs in groups have a handler that holds (briefly pauses) the group.
const holding = 30

// drawGroup draws a group, an order and a hold for a job. In a queue without groups it uses no random number.
func (p *planner) drawGroup(d *draft) {
	if !p.w.HasGroups(d.Queue) {
		return
	}
	// A unique job gets no expiry here. If it expired while its group was throttled, the next job with its key
	// would replace it or take the key. Neither Enqueue nor the log would say that the job had expired, so the
	// judge could not explain that.
	if d.Unique != "" {
		d.Expires = 0
	}
	if !p.share(p.w.Grouped) {
		return
	}
	d.InGroup = Groups[p.rand.IntN(len(Groups))]
	if some := orders[d.InGroup]; some != nil {
		d.Order = some[p.rand.IntN(len(some))]
		d.Task.Run /= 3 // one worker must keep up with the group
	}
	if p.share(holding) {
		d.Task.Hold = p.between(100*time.Millisecond, 600*time.Millisecond)
	}
}
