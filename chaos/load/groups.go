package load

import (
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// Groups are the groups of each queue, if Work.Grouped is set.
var Groups = []string{"tenant:1", "tenant:2", "tenant:3", "tenant:4", "tenant:5", "strict", "skip-dead", "mixed"}

// orders has the orders that the jobs of a group can have.
var orders = map[string][]queue.Order{
	"strict": {queue.OrderStrict}, "skip-dead": {queue.OrderSkipDead}, "mixed": {"", "", queue.OrderStrict, queue.OrderSkipDead},
}

// holding is the share of jobs in groups whose handler holds the group.
const holding = 30

// drawGroup draws a group, an order and a hold. Work without groups draws nothing.
func (p *planner) drawGroup(d *draft) {
	if !p.w.HasGroups(d.Queue) {
		return
	}
	// A job that has expired in a throttled group is replaced by the next one with its key, or
	// loses the key to it. Neither Enqueue nor the log says that it had expired.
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
