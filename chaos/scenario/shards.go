package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// shardScenarios run on a Redis Cluster of three masters, each with one of the queues. The sessions and the
// sweeper's lock are on one of those masters, which the faults name as history.ClusterLog. The scenarios show that
// nodes recover as they do on one Redis, and that the failure of one shard does not stop the queues on the others.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run.
//   - lasts(kind, target, shortest, longest) is a fault with a random length. A "holder" is a node that holds jobs.
//   - The two times in repeat() and p.next() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job, and none() requires a figure to be
//     0.
//   - "needs" says how often events must happen for the run to count: "every" means once for each planned fault,
//     and "half" half as often.
var shardScenarios = []Scenario{
	{
		Name: "cluster-kills", Says: "kill -9 of nodes and of the sweeper on a Redis Cluster: no job is lost, and the jobs soon run on other nodes",
		Settings: cluster(4, 1_200, 35*sec, sharded), Server: Server{Cluster: true}, Bars: soonElsewhere,
		plan: killsInTurn, needs: needs{"kills mid-job": half, "sweeper kills": 1},
	},
	{
		Name: "cluster-groups", Says: "groups get random limits, rates, pauses and holds on a Redis Cluster, while nodes are killed: no group exceeds a limit or breaks its order",
		Settings: cluster(4, 1_800, 25*sec, sharded, grouped), Server: Server{Cluster: true}, Bars: groupsGoOn,
		plan: killsInTurn, needs: groupNeeds,
	},
	{
		Name: "cluster-clocks", Says: "the clocks of the masters are 10 minutes apart, and nodes are killed: each queue follows the clock of its own master",
		Settings: cluster(4, 1_200, 35*sec, sharded), Server: Server{Cluster: true, ClocksApart: 10 * time.Minute},
		Bars: append([]history.Bar{{Measure: "late_p50_ms", Most: 100, Why: "the sweeper knows each clock"}}, soonElsewhere...),
		plan: killsInTurn, needs: needs{"kills mid-job": half, "sweeper kills": 1, "promotions": 20},
	},
	{
		Name: "cluster-failover", Says: "masters die, and their replicas lack the last writes: no job that WaitReplicas confirmed is lost, each loss is announced, and the other shards go on",
		Settings: cluster(4, 1_400, 40*sec, sharded, confirmed), Server: Server{Cluster: true}, Bars: othersGoOn,
		Loss: history.Loss{Announced: true},
		plan: func(p *planner) {
			for i := 0; p.next(3*sec, 5*sec); i++ {
				p.add(history.Fault{Kind: "master-kill", Queue: []string{"b", history.ClusterLog, "c"}[i%3], Delay: 1200 * ms})
				p.cursor += 16 * sec
			}
		},
		needs: needs{"failovers": every, "rollbacks": 1},
	},
	{
		Name: "cluster-reshard", Says: "the slots of busy queues and of the sessions move between masters: no job is lost or runs twice",
		Settings: cluster(4, 1_200, 35*sec, sharded), Server: Server{Cluster: true}, Bars: append([]history.Bar{none("duplicates", "")}, othersGoOn...),
		plan: repeat(sec, 2*sec, func(p *planner, i int) history.Fault {
			return history.Fault{Kind: "slot-move", Queue: []string{"a", history.ClusterLog, "b", "c"}[i%4], For: p.between(0, 3*sec)}
		}),
	},
	{
		Name: "cluster-outage", Says: "the shard with the sessions and the sweeper's lock is away for 30 s: no node is declared dead, and the other shards go on",
		Settings: cluster(4, 1_500, 45*sec, sharded), Server: Server{Cluster: true}, Bars: othersGoOn,
		plan: func(p *planner) {
			p.next(4*sec, 6*sec)
			p.add(history.Fault{Kind: "shard-pause", Queue: history.ClusterLog, For: 30 * sec})
			if p.cursor += 2 * sec; !p.foreign { // without peers, only the masters of its queues extend a node's lease
				p.add(history.Fault{Kind: "cut-gossip", Aim: "random", For: 22 * sec})
			}
		},
		needs: needs{"faults": every},
	},
}

var killsInTurn = repeat(3*sec, 4*sec, inTurn(lasts("kill", "sweeper", 0, 2*sec), lasts("kill", "holder", 0, 2*sec)))

// othersGoOn requires that the fault of a shard costs no node, and does not stop other shards.
var othersGoOn = limits(
	none("condemned_unexplained", "only a shard was down"), none("reclaimed", "only a shard was down"),
	none("other_shards_cancelled", "their masters answered"),
	history.Bar{Measure: "other_shards_pause_ms", Most: 5000, Why: "their masters answered"},
)

// sharded gives each of the three masters a queue. It allows many calls at a time, so that calls that wait for one
// master do not hold up the producers.
func sharded(s *history.Settings) {
	s.Queues, s.Workers, s.Work.InFlight = []string{"a", "b", "c"}, 20, 1000
	handlers(20*ms, sec)(s)
}

// confirmed lets each enqueue wait for a replica. Handlers and the command line enqueue nothing, because their
// calls would not wait.
func confirmed(s *history.Settings) { s.Work.WaitReplicas, s.Work.CLI, s.Work.Parents = 1, 0, 0 }
