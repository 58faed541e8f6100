package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// breakerScenarios test the circuit breakers. A node whose handlers fail while the others do well must pause, but a
// failure on all nodes must not stop the whole cluster. failing-one and failing-all are the two halves of
// failing-node, and are short so that the self-test can run them for each planted bug.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run.
//   - lasts(kind, target, shortest, longest) is a fault with a random length.
//   - The two times in once() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job.
//   - "needs" says how often events must happen for the run to count: "every" means once for each planned fault.
var breakerScenarios = []Scenario{
	{
		Name: "failing-node", Says: "every handler of one node fails, later those of all nodes, and one is killed: a failing node pauses, at least half of the nodes never do, and a healed node works again",
		Settings: steady(72 * sec), Bars: limits(),
		plan:  func(p *planner) { oneFails(p, 20*sec); allFail(p) },
		needs: needs{"faults": every, "failing nodes": 4},
	},
	{
		Name: "failing-one", Says: "every handler of one node fails, and the nodes reload their settings: that node pauses, and works again when it is healed",
		Settings: steady(25 * sec), Bars: limits(),
		plan: func(p *planner) { oneFails(p, 8*sec) }, needs: needs{"faults": every, "failing nodes": 1},
	},
	{
		Name: "failing-all", Says: "every handler of all nodes fails, and one node is killed: at least half of the live nodes keep claiming, none is named, and the retries wait for the end of the outage",
		Settings: steady(25 * sec), Bars: limits(),
		plan: allFail, needs: needs{"faults": every, "failing nodes": 3},
	},
	{
		Name: "crash-loop", Says: "one node is killed whenever it starts a job, while a fifth of the jobs fail on every node: only those jobs are dead, and only that node is named",
		Settings: cluster(3, 100, 38*sec, failingTenant), Bars: limits(),
		plan:  once(sec, 2*sec, lasts("crash-loop", "random", 36*sec, 36*sec)),
		needs: needs{"faults": every, "kills mid-job": 4, "dead jobs": 5},
	},
}

// failingTenant sets a load of which a fifth fails on every node. It is about as much work as two nodes can do, so
// the crashing third node often has the only free workers. No job is short enough to complete there before the next
// kill.
func failingTenant(s *history.Settings) {
	s.Workers, s.Queues, s.Settle = 4, s.Queues[:1], 30*sec
	s.Work = history.Work{Producers: 1, Shortest: 2 * sec, Longest: 3 * sec, Even: true, Doomed: 200}
}

// steady gives three nodes 60 plain jobs a second, so that each node runs several at a time.
func steady(d time.Duration) history.Settings {
	return cluster(3, 60*int(d/sec), d, func(s *history.Settings) {
		s.Work, s.Reloads, s.Settle = history.Work{Producers: 1, Shortest: 150 * ms, Longest: 300 * ms, UsualBackoff: true}, true, 25*sec
	})
}

// oneFails lets the handlers of one node fail for d, while all nodes reload their settings. It then leaves time for
// the last pause that the node's circuit breaker makes, which is at most a second longer than the fault.
func oneFails(p *planner, d time.Duration) {
	p.cursor += p.between(sec, 1500*ms)
	end := p.cursor + 2*d + 6*sec
	p.add(history.Fault{Kind: "fail-handlers", Aim: "random", For: d})
	for range 4 { // if each reload ended the pause, the node would claim far more jobs than the judge allows
		p.cursor += p.between(1200*ms, 1500*ms)
		p.add(history.Fault{Kind: "reload", Aim: "all"})
	}
	p.cursor = end
}

// allFail lets the handlers of all nodes fail, and kills one node after 6 s. The fault lasts until long after the
// other nodes have stopped comparing themselves with the killed node.
func allFail(p *planner) {
	p.cursor += p.between(500*ms, sec)
	p.add(history.Fault{Kind: "fail-handlers", Aim: "all", For: 23 * sec})
	p.cursor += 6 * sec
	p.add(history.Fault{Kind: "kill", Aim: "random", For: 17 * sec})
}
