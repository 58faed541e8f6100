package scenario

import (
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// flowScenarios run random flows while nodes die and Redis loses writes. No step may start early, and each flow
// must end. The judge excuses some things in a flow that ran while Redis lost writes. So those faults come early in
// the run, and the later flows are judged without any excuse.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run.
//   - lasts(kind, target, shortest, longest) is a fault with a random length. A "holder" is a node that holds jobs.
//   - The two times in repeat(), once() and p.next() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job.
//   - "needs" says how often events must happen for the run to count.
var flowScenarios = []Scenario{
	{
		Name: "flows", Says: "random flows fail, are retried and cancelled, while nodes are killed, replies are lost and Redis is set back: no step starts early, no flow hangs, and each job counts once",
		Settings: cluster(4, 300, 36*sec, flows(200)),
		Loss:     history.Loss{Window: 5 * sec, Why: "Redis was set back by so much"},
		plan: func(p *planner) {
			once(2*sec, 3*sec, lasts("rollback", "redis", 500*ms, sec))(p)
			p.end = p.settings.Duration * 2 / 3 // a fault that waits for a command of a killed node would block the next ones
			killsInTurn(p)
			p.end = p.settings.Duration
			repeat(400*ms, 600*ms, onFlowCommand)(p)
			p.needs["lost replies"], p.needs["late copies"] = 5, 2
			p.needs["rollbacks"] = p.count("rollback", "")
			flowNeeds(p, "rollback")
		},
	},
	{
		Name: "cluster-flows", Says: "random flows span three masters, while nodes are killed and two masters fail over: no step starts early, no flow hangs, and each job counts once",
		Settings: cluster(4, 300, 50*sec, sharded, confirmed, flows(280)), Server: Server{Cluster: true}, Bars: limits(),
		plan: func(p *planner) {
			for _, tag := range []string{":flows", "c"} {
				if p.next(2*sec, 3*sec) {
					p.add(history.Fault{Kind: "master-kill", Queue: tag})
					p.cursor += 11 * sec
				}
			}
			killsInTurn(p)
			p.needs["failovers"] = p.count("master-kill", "")
			flowNeeds(p, "master-kill")
		},
	},
}

// flows adds n flows over three queues.
func flows(n int) option {
	return func(s *history.Settings) {
		s.Queues, s.Workers, s.Work.Flows = []string{"a", "b", "c"}, 20, n
		handlers(5*ms, 150*ms)(s)
	}
}

// flowNeeds sets the events that both scenarios need in order to pass. losing is the kind of fault that loses
// writes.
func flowNeeds(p *planner, losing string) {
	p.needs["kills mid-job"], p.needs["sweeper kills"], p.needs["flows during lost writes"] = 1, 1, p.count(losing, "")
	p.needs["ended flows"], p.needs["cancelled flows"], p.needs["jobs of retried flows"], p.needs["reserved ids"] = 50, 10, 1, 1
	p.needs[evidence.CancelOfMissingJob] = 1
	p.needs["added jobs"], p.needs["inputs"] = 50, 50
}

// onFlowCommand loses the reply to a call that changes a flow or its jobs, or repeats the call later.
func onFlowCommand(p *planner, i int) history.Fault {
	calls := []struct{ script, aim string }{
		{"flowsave", "sweeper"}, {"flowlook", "sweeper"}, {"flowstart", "producer"}, {"enqueue", "sweeper"},
		{"flowsave", "sweeper"}, {"flowmark", "producer"}, {"exchange", "holder"},
	}
	c := calls[i%len(calls)]
	f := history.Fault{Kind: "drop-reply", Aim: c.aim, Script: c.script, Nth: 1, Times: 1}
	if i%2 == 1 {
		f.Kind, f.Delay = "late-copy", p.between(100*ms, 300*ms)
	}
	if c.aim == "sweeper" {
		f.Times = 3
	}
	return f
}
