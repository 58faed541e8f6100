package scenario

import (
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// outputScenarios test the output that a job writes while it runs. A reader that follows the job must end up with
// the text of the last attempt, even if an old attempt keeps writing or a write arrives twice. The readers are in
// chaos/followers.go.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run.
//   - lasts(kind, target, shortest, longest) is a fault with a random length. A "holder" is a node that holds jobs.
//   - The two times in repeat(), once() and p.next() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job.
//   - "needs" says how often events must happen for the run to count.
var outputScenarios = []Scenario{
	{
		Name: "output", Says: "jobs write and callers follow, while their nodes are killed and frozen, and writes lose their reply or arrive twice: each follower ends with the text of the last attempt",
		Settings: cluster(4, 200, 18*sec, brief, written), Bars: limits(),
		plan: func(p *planner) {
			killsInTurn(p)
			p.cursor = 0
			repeat(sec, 2*sec, lasts("stop", "holder", 6500*ms, 7*sec))(p)
			p.cursor = 0
			repeat(600*ms, 900*ms, onOutputCommand)(p)
		},
		needs: needs{"kills mid-job": 1, "lost replies": 2, "late copies": 2, evidence.FollowedOutputs: 100, evidence.RestartedOutputs: 5, evidence.FollowersOfNewNode: 5},
	},
	{
		Name: "output-failover", Says: "jobs write and callers follow, while nodes and the master are killed: no follower gets a wrong byte, and each sees its job end",
		Settings: cluster(3, 300, 25*sec, written), Server: Server{Fsync: "everysec", Sentinel: true},
		Loss: history.Loss{Window: 2 * sec, Why: "replication is asynchronous"},
		plan: func(p *planner) {
			p.next(12*sec, 14*sec)
			p.add(history.Fault{Kind: "failover", Aim: "redis"})
			p.cursor = 0
			once(2*sec, 3*sec, lasts("kill", "holder", sec, sec))(p)
		},
		needs: needs{"failovers": 1, "kills mid-job": 1, evidence.FollowedOutputs: 100, evidence.FollowersOfNewNode: 1},
	},
}

// written lets each attempt write for about a second. Half of the handlers ignore their context, and so keep
// writing after they have lost their job.
func written(s *history.Settings) {
	s.Work = history.Work{Written: true, Producers: 2, Shortest: 600 * ms, Longest: 1400 * ms, Failing: 100, Doomed: 20, IgnoringContext: 500}
}

// onOutputCommand alternates between a late copy of a write of output and the loss of its reply.
func onOutputCommand(_ *planner, i int) history.Fault {
	f := history.Fault{Kind: "drop-reply", Aim: "holder", Script: "appendoutput", Nth: 1, Times: 2}
	if i%2 == 0 {
		f.Kind, f.Delay = "late-copy", 250*ms
	}
	return f
}
