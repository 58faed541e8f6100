package scenario

import "github.com/kelpiehq/kelpie/chaos/history"

// networkScenarios cut and slow the connections between nodes and to Redis. No process dies in them, so Kelpie must
// tell a node that has really lost Redis from one that is only slow or misses gossip. The first must lose its jobs
// to other nodes, and the second must keep them. Two scenarios lose or repeat single commands, which must still
// count exactly once.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run.
//   - lasts(kind, target, shortest, longest) is a fault with a random length. A "holder" is a node that holds jobs.
//   - The two times in repeat() and p.next() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job, and none() requires a figure to be
//     0.
//   - "needs" says how often events must happen for the run to count: "half" means once for every second planned
//     fault.
//   - Cases are the ids of failures in chaos/cases.md that the scenario tests.
var networkScenarios = []Scenario{
	{
		Name: "cut-redis", Cases: []string{"C020"},
		Says:     "a node loses only Redis, for longer than the lease: it stops its handlers, its jobs run on other nodes, and it recovers by itself",
		Settings: cluster(4, 1_200, 45*sec, shortLease, handlers(50*ms, 2*sec)), Bars: limits(),
		plan:  repeat(2*sec, 4*sec, lasts("cut-redis", "holder", 8*sec, 11*sec)),
		needs: needs{"partitions": half, "reclaimed jobs": 1},
	},
	{
		Name: "one-way", Says: "the connection of a node to Redis is half open, or works in one direction only: no job is lost",
		Settings: cluster(4, 1_500, 50*sec, shortLease, handlers(20*ms, sec)), Bars: limits(),
		plan: repeat(2*sec, 4*sec, inTurn(
			lasts("half-open", "holder", 3*sec, 9*sec), lasts("no-replies", "holder", 3*sec, 9*sec), lasts("no-commands", "holder", 3*sec, 9*sec),
		)),
		needs: needs{"partitions": half},
	},
	{
		Name: "cut-gossip", Cases: []string{"C137", "C138"},
		Says:     "a node loses only gossip, while all nodes reach Redis: there is one sweeper, no job moves, and the cluster becomes whole again",
		Settings: cluster(4, 4_000, 45*sec),
		Bars:     limits(none("condemned_unexplained", "its heartbeats reach Redis"), none("reclaimed", "its heartbeats reach Redis")),
		plan:     repeat(2*sec, 4*sec, inTurn(lasts("cut-gossip", "random", 6*sec, 10*sec), lasts("gossip-one-way", "random", 6*sec, 10*sec))),
		needs:    needs{"partitions": half},
	},
	{
		Name: "gossip-lossy", Cases: []string{"C143"},
		Says:     "gossip packets are lost, delayed and duplicated: no node is declared dead for it",
		Settings: cluster(4, 4_000, 45*sec),
		Bars:     limits(none("condemned_unexplained", "its heartbeats reach Redis"), none("reclaimed", "its heartbeats reach Redis")),
		plan: repeat(2*sec, 4*sec, func(p *planner, i int) history.Fault {
			kinds := []string{"gossip-loss", "gossip-delay", "gossip-duplicate"}
			return history.Fault{Kind: kinds[i%3], Aim: "all", For: p.between(6*sec, 9*sec), Delay: 200 * ms}
		}),
	},
	{
		Name: "cut", Says: "a node loses Redis and gossip, like a machine whose network cable is pulled: its jobs run on other nodes",
		Settings: cluster(4, 1_200, 45*sec, shortLease, handlers(50*ms, 2*sec)), Bars: limits(),
		plan:  repeat(2*sec, 4*sec, lasts("cut", "holder", 8*sec, 11*sec)),
		needs: needs{"partitions": half, "reclaimed jobs": 1},
	},
	{
		Name: "lost-replies", Cases: []string{"C002", "C029", "C030", "C032"},
		Says:     "replies to each script are lost after it ran, or the command itself is lost: no job is stored twice or lost, and no result counts twice",
		Settings: cluster(3, 4_000, 40*sec), Bars: limits(none("reclaimed", "all nodes live"), none("stale_refused", "all nodes live")),
		plan: func(p *planner) {
			kinds := []string{"drop-reply", "drop-reply", "lose"}
			for i := 0; p.next(300*ms, 1200*ms); i++ {
				p.add(onCommand(kinds[i%3], i, 0))
			}
			p.needs["lost replies"] = (p.count("drop-reply", "") + 1) / 2
		},
	},
	{
		Name: "late-copies", Cases: []string{"C030"},
		Says:     "a command, or a copy of it, arrives seconds late: Redis refuses it by its sequence number",
		Settings: cluster(3, 4_000, 40*sec), Bars: limits(none("reclaimed", "all nodes live"), none("stale_refused", "all nodes live")),
		plan: func(p *planner) {
			kinds := []string{"late-copy", "late", "hold"}
			for i := 0; p.next(300*ms, 1200*ms); i++ {
				p.add(onCommand(kinds[i%3], i, p.between(50*ms, 3*sec)))
			}
			p.needs["late copies"] = (p.count("late-copy", "") + p.count("late", "") + 1) / 2
		},
	},
	{
		Name: "slow", Cases: []string{"C015", "C016"},
		Says:     "each direction to Redis takes 50 to 200 ms, for nodes and sweeper: no living node is declared dead or loses a job",
		Settings: cluster(4, 4_000, 45*sec, handlers(ms, 5*ms)),
		Bars:     limits(none("condemned_unexplained", ""), none("reclaimed", "all nodes live"), none("duplicates", "")),
		plan: repeat(sec, 3*sec, func(p *planner, i int) history.Fault {
			aims := []string{"sweeper", "all", "holder"}
			return history.Fault{Kind: "slow", Aim: aims[i%3], For: p.between(6*sec, 9*sec), Delay: p.between(50*ms, 200*ms)}
		}),
	},
	{
		Name: "cable", Cases: []string{"C147"},
		Says:     "the network cable of a node is pulled for longer than the lease (with --netns): it stops its handlers, its jobs run on other nodes, and it comes back",
		Settings: cluster(4, 1_200, 45*sec, shortLease, handlers(50*ms, 2*sec)), Bars: limits(),
		plan:  repeat(2*sec, 4*sec, lasts("unplug", "holder", 8*sec, 11*sec)),
		needs: needs{"partitions": half, "reclaimed jobs": 1},
	},
}
