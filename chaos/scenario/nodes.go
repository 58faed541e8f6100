package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// nodeScenarios test Kelpie's main promise: no accepted job is lost, whichever node dies and whenever it dies. They
// kill, freeze ("stop") and gracefully end ("term") nodes while Redis and the network stay healthy. Most faults aim
// at a "holder", a node that holds jobs at that moment, or at the sweeper.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run. With a duration of 0 it lasts as long as its plan.
//   - lasts(kind, target, shortest, longest) is a fault with a random length.
//   - The two times in repeat() and p.next() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job, and none() requires a figure to be
//     0.
//   - "needs" says how often events must happen for the run to count: "half" means once for every second planned
//     fault.
//   - Cases are the ids of failures in chaos/cases.md that the scenario tests.
var nodeScenarios = []Scenario{
	{
		Name: "kills", Cases: []string{"C002", "C035"},
		Says:     "kill -9 of a node that holds jobs, every 2 to 5 s until 15 kills have hit running jobs: no job is lost, and the jobs soon run on other nodes",
		Settings: cluster(5, 20_000, 0), Bars: soonElsewhere,
		plan: killHolders,
	},
	{
		Name: "kills-many", Says: "the same with handlers that take 5 jobs in a call",
		Settings: cluster(5, 10_000, 0, inCalls(5)), Bars: soonElsewhere,
		plan: killHolders,
	},
	{
		Name: "sweeper-kills", Cases: []string{"C001", "C154"},
		Says:     "kill -9 of the sweeper while it promotes: no delayed job is lost or promoted twice, and the next sweeper soon acts",
		Settings: cluster(3, 6_000, 40*sec, delayed(700, 15*sec)), Bars: soonElsewhere,
		plan:  repeat(3*sec, 5*sec, lasts("kill", "sweeper", 0, 2*sec)),
		needs: needs{"sweeper kills": half, "promotions": 100},
	},
	{
		Name: "stop-short", Says: "SIGSTOP of a node for less than the lease: no job moves, and no attempt is spent",
		Settings: cluster(4, 2_500, 40*sec, handlers(20*ms, 600*ms)),
		Bars:     limits(none("condemned_unexplained", ""), none("reclaimed", "the node had its lease"), none("duplicates", ""), none("stale_refused", "")),
		plan:     repeat(sec, 3*sec, lasts("stop", "holder", 3*sec, 7*sec)),
	},
	{
		Name: "stop-long", Cases: []string{"C013"},
		Says:     "SIGSTOP of a node for longer than the lease: its jobs run on other nodes, and each of its late results is refused and counted",
		Settings: cluster(4, 1_200, 45*sec, shortLease, handlers(50*ms, 2*sec)), Bars: limits(),
		plan:  repeat(sec, 3*sec, lasts("stop", "holder", 7*sec, 10*sec)),
		needs: needs{"stops beyond the lease": half, "refused settlements": 1},
	},
	{
		Name: "sweeper-stop", Cases: []string{"C148"},
		Says:     "SIGSTOP of the sweeper for much longer than its lock: another node takes over, and Redis refuses what the old sweeper does when it wakes",
		Settings: cluster(4, 2_500, 45*sec, shortLease, delayed(600, 10*sec)), Bars: limits(),
		plan:  repeat(sec, 3*sec, lasts("stop", "sweeper", 4*sec, 10*sec)),
		needs: needs{"sweepers": 2},
	},
	{
		Name: "rolling", Says: "a rolling restart of all nodes under load: no job is lost, no attempt is spent, and promotion does not pause",
		Settings: cluster(5, 8_000, 40*sec, delayed(400, 5*sec)),
		Bars:     limits(none("attempts_spent_graceful", ""), history.Bar{Measure: "pause_promotion_ms", Most: 200, Why: "the sweeper hands over"}),
		plan: func(p *planner) {
			for p.next(3*sec, 5*sec) {
				p.add(history.Fault{Kind: "rolling", Aim: "all"})
				p.cursor += 20 * sec
			}
		},
		needs: needs{"graceful stops mid-job": 2},
	},
	{
		Name: "drain", Cases: []string{"C021"},
		Says:     "SIGTERM of nodes whose handlers take longer than the drain: unfinished jobs are handed back without spending an attempt, or are dead if they have only one",
		Settings: cluster(4, 400, 30*sec, handlers(sec, 4*sec), drain(sec), oneAttempt), Bars: limits(none("attempts_spent_graceful", "")),
		plan:  repeat(2*sec, 4*sec, lasts("term", "holder", 2*sec, 2*sec)),
		needs: needs{"graceful stops mid-job": half},
	},
	{
		Name: "term-kill", Cases: []string{"C022"},
		Says:     "SIGTERM, then kill -9 in the middle of the drain: the half-finished stop leaves nothing behind",
		Settings: cluster(4, 1_000, 40*sec, handlers(50*ms, 2*sec)), Bars: soonElsewhere,
		plan:  repeat(3*sec, 5*sec, termKill),
		needs: needs{"reclaimed jobs": 1},
	},
	{
		Name: "storm", Says: "a node is restarted again and again, as a supervisor does with a process that crashes: no job is lost",
		Settings: cluster(4, 5_000, 40*sec), Bars: limits(),
		plan: repeat(2*sec, 4*sec, func(p *planner, _ int) history.Fault {
			return history.Fault{Kind: "storm", Aim: "random", For: p.between(4*sec, 6*sec), Times: 5}
		}),
		needs: needs{"reclaimed jobs": 1},
	},
	{
		Name: "restart", Cases: []string{"C151"},
		Says:     "a single node is killed and started again at once under its old name: it becomes sweeper again each time",
		Settings: cluster(1, 1_500, 40*sec, delayed(500, 5*sec)), Bars: limits(),
		plan:  repeat(3*sec, 6*sec, lasts("kill", "sweeper", 0, 0)),
		needs: needs{"sweeper kills": half, "promotions": 100},
	},
	{
		Name: "majority", Says: "all nodes but one are killed at once: the last one takes over all their jobs",
		Settings: cluster(4, 4_000, 40*sec, workers(40)), Bars: soonElsewhere,
		plan:  repeat(3*sec, 6*sec, lasts("kill", "others", 6*sec, 8*sec)),
		needs: needs{"kills mid-job": half},
	},
	{
		Name: "clocks", Cases: []string{"C052"},
		Says:     "the wall clocks of nodes are two minutes ahead or behind, and nodes are killed: nothing depends on these clocks",
		Settings: cluster(4, 5_000, 30*sec), Bars: soonElsewhere, Skew: map[int]time.Duration{0: 2 * time.Minute, 1: -2 * time.Minute},
		plan:  repeat(3*sec, 5*sec, lasts("kill", "holder", 2*sec, 2*sec)),
		needs: needs{"kills mid-job": half, "promotions": 50},
	},
}

// termKill is a kill in the middle of a drain.
func termKill(p *planner, _ int) history.Fault {
	return history.Fault{Kind: "term-kill", Aim: "holder", For: sec, Delay: p.between(0, 1500*ms)}
}

// killHolders plans 16 kills of nodes that hold jobs. All but one of them must hit running jobs for the run to
// count.
func killHolders(p *planner) {
	for p.next(2*sec, 5*sec) && len(p.faults) < 16 {
		p.add(history.Fault{Kind: "kill", Aim: "holder", For: p.between(0, 4*sec)})
	}
	p.needs["kills mid-job"] = max(1, len(p.faults)-1)
}

// inCalls lets the handler take up to size jobs in one call. No job is planned to time out, because its timeout
// would also end the other jobs of the call, which have planned outcomes of their own.
func inCalls(size int) option {
	return func(s *history.Settings) { s.Work.CallSize, s.Work.Overrun = size, 0 }
}
