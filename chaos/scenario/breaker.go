package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// breakerScenarios test the circuit breakers. The last two are short halves of the first, for
// planted bugs.
var breakerScenarios = []Scenario{
	{
		Name: "failing-node", Says: "every handler of one node fails, later those of all nodes, and one is killed: a failing node pauses, half of the nodes never do, and a healed node works again",
		Settings: steady(72 * sec), Bars: bars(),
		plan:  func(p *planner) { oneFails(p, 20*sec); allFail(p) },
		needs: needs{"faults": every, "failing nodes": 4},
	},
	{
		Name: "failing-one", Says: "every handler of one node fails, and the nodes reload their settings: that node pauses, and works again when it is healed",
		Settings: steady(25 * sec), Bars: bars(),
		plan: func(p *planner) { oneFails(p, 8*sec) }, needs: needs{"faults": every, "failing nodes": 1},
	},
	{
		Name: "failing-all", Says: "every handler of all nodes fails, and the node that pauses is killed: half of the nodes keep working, and another one gets its place",
		Settings: steady(25 * sec), Bars: bars(),
		plan: allFail, needs: needs{"faults": every, "failing nodes": 3},
	},
}

// steady gives three nodes 60 plain jobs a second, so that each node runs several at a time.
func steady(d time.Duration) history.Settings {
	return cluster(3, 60*int(d/sec), d, func(s *history.Settings) {
		s.Work, s.Reloads, s.Settle = history.Work{Producers: 1, Shortest: 150 * ms, Longest: 300 * ms}, true, 20*sec
	})
}

// oneFails leaves the node time for its last pause, which is at most a second longer than the fault.
func oneFails(p *planner, d time.Duration) {
	p.cursor += p.between(sec, 1500*ms)
	end := p.cursor + 2*d + 6*sec
	p.add(history.Fault{Kind: "fail-handlers", Aim: "random", For: d})
	for range 2 {
		p.cursor += p.between(2*sec, 3*sec)
		p.add(history.Fault{Kind: "reload", Aim: "all"})
	}
	p.cursor = end
}

// allFail lasts until the place of the killed node has expired.
func allFail(p *planner) {
	p.cursor += p.between(500*ms, sec)
	p.add(history.Fault{Kind: "fail-handlers", Aim: "all", For: 23 * sec})
	p.cursor += 6 * sec
	p.add(history.Fault{Kind: "kill", Aim: "pausing", For: 17 * sec})
}
