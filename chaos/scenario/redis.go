package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// redisScenarios break Redis itself: it is killed, frozen, full, busy or set back. An outage hits all nodes alike,
// so it must not get any node declared dead. Where Redis really loses writes, the scenario's Loss says how old a
// lost job may be. These scenarios cannot run on the user's own Redis.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run.
//   - lasts(kind, target, shortest, longest) is a fault with a random length.
//   - The two times in repeat(), once() and p.next() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job, and none() requires a figure to be
//     0.
//   - "needs" says how often events must happen for the run to count: "every" means once for each planned fault,
//     and "half" half as often.
//   - Cases are the ids of failures in chaos/cases.md that the scenario tests.
var redisScenarios = []Scenario{
	{
		Name: "redis-kill", Says: "kill -9 and restart of a Redis that syncs each write (appendfsync always): no job is lost, and no loss is announced",
		Settings: cluster(4, 5_000, 35*sec), Server: Server{Fsync: "always"}, Bars: limits(none("condemned_unexplained", "only Redis was down")),
		plan: repeat(5*sec, 8*sec, lasts("redis-kill", "redis", 500*ms, 3*sec)), needs: needs{"redis restarts": every},
	},
	{
		Name: "redis-kill-everysec", Says: "kill -9 of a Redis that syncs once a second: lost jobs are counted, and only the newest are lost",
		Settings: cluster(4, 5_000, 35*sec), Server: Server{Fsync: "everysec"}, Bars: []history.Bar{none("condemned_unexplained", "only Redis was down")},
		Loss: history.Loss{Window: 2 * sec, Why: "appendfsync everysec"},
		plan: repeat(5*sec, 8*sec, lasts("redis-kill", "redis", 500*ms, 3*sec)), needs: needs{"redis restarts": every},
	},
	{
		Name: "redis-gone", Cases: []string{"C149"},
		Says:     "Redis is gone for 30 s: no node is declared dead, no attempt is spent, and there is one sweeper afterwards",
		Settings: cluster(4, 2_000, 45*sec, handlers(20*ms, sec)), Bars: harmless,
		plan: once(4*sec, 6*sec, lasts("redis-kill", "redis", 30*sec, 30*sec)), needs: needs{"redis outages": every},
	},
	{
		Name: "redis-pause", Says: "Redis is frozen for 1 to 10 s, again and again: no node is declared dead, and no attempt is spent",
		Settings: cluster(4, 3_000, 45*sec), Bars: harmless,
		plan: repeat(2*sec, 5*sec, lasts("redis-pause", "redis", sec, 10*sec)), needs: needs{"redis outages": half},
	},
	{
		Name: "redis-full", Cases: []string{"C123"},
		Says:     "Redis is at 150 % of its memory limit, and all nodes are restarted: it refuses new jobs, the nodes join and elect a sweeper, running jobs finish, and no job is lost",
		Settings: cluster(4, 4_000, 35*sec), Bars: limits(),
		plan: func(p *planner) {
			p.next(3*sec, 5*sec)
			p.add(history.Fault{Kind: "redis-full", Aim: "redis", For: 15 * sec})
			if p.cursor += 2 * sec; !p.foreign {
				p.add(history.Fault{Kind: "term", Aim: "all"})
			}
			p.cursor += 13 * sec
			repeat(3*sec, 5*sec, lasts("redis-full", "redis", 4*sec, 8*sec))(p)
			p.needs["starts on a full Redis"] = p.settings.Nodes
		},
		needs: needs{"full": every, "elections on a full Redis": 1},
	},
	{
		Name: "redis-disk", Cases: []string{"C125"},
		Says:     "the disk of Redis is full, so that it refuses all writes: the nodes wait and recover by themselves",
		Settings: cluster(4, 3_000, 35*sec), Bars: limits(none("condemned_unexplained", "only Redis was down")),
		plan: repeat(3*sec, 5*sec, lasts("redis-disk", "redis", 3*sec, 7*sec)), needs: needs{"redis outages": half},
	},
	{
		Name: "redis-busy", Cases: []string{"C131"},
		Says:     "a long script of another program keeps Redis busy: no job fails for it, and work goes on afterwards",
		Settings: cluster(4, 3_000, 40*sec), Bars: harmless,
		plan: repeat(3*sec, 5*sec, lasts("redis-busy", "redis", 2*sec, 10*sec)), needs: needs{"redis outages": half},
	},
	{
		Name: "script-flush", Cases: []string{"C119"},
		Says:     "the script cache is emptied again and again under load: it has no effect on any job",
		Settings: cluster(3, 4_000, 25*sec), Bars: limits(none("duplicates", ""), none("condemned_unexplained", "")),
		plan: repeat(50*ms, 350*ms, lasts("script-flush", "redis", 0, 0)),
	},
	{
		Name: "rollback", Cases: []string{"C122"},
		Says:     "Redis comes back with data that are some seconds old: newer jobs are lost, all others end, the loss is announced, and the cluster recovers by itself",
		Settings: cluster(3, 3_000, 40*sec), Loss: history.Loss{Window: 8 * sec, Why: "Redis was set back by so much", Announced: true},
		plan: repeat(4*sec, 6*sec, lasts("rollback", "redis", 3*sec, 6*sec)), needs: needs{"rollbacks": every},
	},
	{
		Name: "flush-all", Cases: []string{"C133"},
		Says:     "FLUSHALL under running nodes: existing jobs are lost, the loss is announced, late results are refused, and new jobs run",
		Settings: cluster(3, 3_000, 35*sec), Loss: history.Loss{Window: time.Hour, Why: "somebody emptied Redis", Announced: true},
		plan: once(8*sec, 12*sec, lasts("flush-all", "redis", 0, 0)), needs: needs{"rollbacks": every},
	},
	{
		Name: "failover", Cases: []string{"C122"},
		Says:     "the master dies and Sentinel promotes a replica: jobs that the replica did not have are counted, and only the newest are lost",
		Settings: cluster(3, 4_000, 45*sec), Server: Server{Fsync: "everysec", Sentinel: true},
		Loss: history.Loss{Window: 2 * sec, Why: "replication is asynchronous"},
		plan: func(p *planner) {
			for p.next(6*sec, 10*sec) {
				p.add(history.Fault{Kind: "failover", Aim: "redis"})
				p.cursor += 15 * sec
			}
		},
		needs: needs{"failovers": half},
	},
	{
		Name: "redis-loading", Cases: []string{"C120"},
		Says:     "Redis is killed and answers LOADING for some seconds while it reads its data and nodes start: all wait and recover by themselves",
		Settings: cluster(4, 3_000, 40*sec), Server: Server{Fsync: "always"},
		Bars: limits(none("condemned_unexplained", "only Redis was down"), none("attempts_spent_graceful", "")),
		plan: func(p *planner) {
			for p.next(3*sec, 5*sec) {
				if !p.foreign {
					p.add(history.Fault{Kind: "term", Aim: "random", For: 500 * ms})
				}
				p.addAndWait(history.Fault{Kind: "redis-loading", Aim: "redis", For: p.between(4*sec, 8*sec)})
			}
			p.needs["redis restarts"] = (p.count("redis-loading", "") + 1) / 2
		},
	},
	{
		Name: "many-nodes", Cases: []string{"C126", "C128"},
		Says:     "twelve nodes lose Redis together and come back together: none is declared dead, and all jobs have ended within 15 s",
		Settings: cluster(12, 4_000, 40*sec), Server: Server{Fsync: "always"},
		Bars: limits(none("condemned_unexplained", "only Redis was down"), none("reclaimed", "only Redis was down"),
			history.Bar{Measure: "settle_ms", Most: 15_000, Why: "no pool stays broken"}),
		plan: once(4*sec, 6*sec, lasts("redis-kill", "redis", 20*sec, 20*sec)), needs: needs{"redis outages": 1},
	},
}
