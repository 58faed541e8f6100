package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// Most scenarios test one kind of fault, but some bugs need one fault to follow another. The scenario "mixed",
// which is the default of "kelpie chaos run", draws from most kinds of faults that work with a single Redis server.
// This file also has a short version of it, and the scenarios in which the load or an operator is the main test.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run.
//   - lasts(kind, target, shortest, longest) is a fault with a random length. A "holder" is a node that holds jobs.
//   - The two times in repeat(), once() and p.next() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job, and none() requires a figure to be
//     0.
//   - "needs" says how often events must happen for the run to count.
//   - Cases are the ids of failures in chaos/cases.md that the scenario tests.

var mixed = Scenario{
	Name:     "mixed",
	Says:     "faults of all kinds, drawn from the seed: kills, stops, cut connections, lost replies, full queues and outages of Redis",
	Settings: cluster(5, 6_000, 90*sec, shortLease, handlers(5*ms, 800*ms)),
	Server:   Server{Fsync: "always"}, Bars: limits(none("attempts_spent_graceful", "")),
	plan: planMixed,
}

// smoke is a short run for testing other versions of Redis than the usual one. It has each of seven common faults
// once.
var smoke = Scenario{
	Name:     "smoke",
	Says:     "half a minute: a kill, a kill of the sweeper, a graceful stop, a stop beyond the lease, lost replies, flushed scripts and a restart of Redis",
	Settings: cluster(4, 2_500, 32*sec, shortLease, handlers(5*ms, 800*ms)),
	Server:   Server{Fsync: "always"}, Bars: limits(none("attempts_spent_graceful", "")),
	plan: func(p *planner) {
		for _, next := range []draw{
			killHolder, lasting("script-flush", "redis", 0, 0), killSweeper, dropReply,
			lasting("term", "holder", 500*ms, sec), stopLong, lasting("redis-kill", "redis", 500*ms, sec),
		} {
			p.next(500*ms, 1500*ms)
			p.addAndWait(next(p, 0))
		}
	},
	needs: needs{"kills mid-job": 1, "stops beyond the lease": 1},
}

// planMixed first plans the faults that every run must have, in a random order. It fills the rest of the time with
// faults from the list "anything".
func planMixed(p *planner) {
	sure := []draw{killHolder, stopLong, killSweeper, dropReply, killHolder, killProducer, fillQueues}
	p.rand.Shuffle(len(sure), func(i, j int) { sure[i], sure[j] = sure[j], sure[i] })
	for p.next(500*ms, 3*sec) {
		next := anything[p.rand.IntN(len(anything))]
		if len(sure) > 0 {
			next, sure = sure[0], sure[1:]
		}
		p.addAndWait(next(p, 0))
	}
	p.needs["kills mid-job"] = 1
	p.needs["refused settlements"] = min(1, p.count("stop", ""))
	p.needs["unknown outcomes"] = min(1, p.count("kill", "producer"))
}

var (
	killHolder   = lasts("kill", "holder", 0, 3*sec)
	killSweeper  = lasts("kill", "sweeper", 0, 2*sec)
	killProducer = lasts("kill", "producer", 0, sec)
	stopLong     = lasts("stop", "holder", 7*sec, 9*sec)
)

func dropReply(p *planner, _ int) history.Fault { return onCommand("drop-reply", p.rand.IntN(7), 0) }

// fillQueues gives the queues a capacity that the load reaches.
func fillQueues(p *planner, _ int) history.Fault {
	return history.Fault{Kind: "capacity", Aim: "operator", For: p.between(2*sec, 4*sec), Times: 10 + p.rand.IntN(20)}
}

// anything lists the faults that fill the rest of a mixed run.
var anything = []draw{
	killHolder, killHolder, killSweeper, killProducer, stopLong, dropReply, dropReply, fillQueues,
	lasting("kill", "random", 0, 3*sec),
	lasting("kill", "others", 3*sec, 5*sec),
	lasting("stop", "random", sec, 3*sec),
	lasting("stop", "sweeper", 2*sec, 8*sec),
	lasting("term", "holder", 500*ms, 2*sec),
	lasting("storm", "random", 3*sec, 5*sec),
	lasting("rolling", "all", 10*sec, 15*sec),
	lasting("cut-redis", "holder", 2*sec, 9*sec),
	lasting("cut-gossip", "random", 3*sec, 8*sec),
	lasting("gossip-one-way", "random", 3*sec, 8*sec),
	lasting("gossip-loss", "all", 3*sec, 8*sec),
	lasting("gossip-delay", "all", 3*sec, 8*sec),
	lasting("gossip-duplicate", "all", 3*sec, 8*sec),
	lasting("cut", "holder", 4*sec, 9*sec),
	lasting("half-open", "holder", 3*sec, 8*sec),
	lasting("no-replies", "holder", 2*sec, 8*sec),
	lasting("no-commands", "holder", 2*sec, 8*sec),
	lasting("slow", "all", 3*sec, 6*sec),
	lasting("redis-kill", "redis", 500*ms, 3*sec),
	lasting("redis-pause", "redis", sec, 8*sec),
	lasting("redis-full", "redis", 2*sec, 5*sec),
	lasting("redis-busy", "redis", sec, 5*sec),
	lasting("script-flush", "redis", 0, 0),
	termKill,
	func(p *planner, _ int) history.Fault { return onCommand("lose", p.rand.IntN(7), 0) },
	delaying("late-copy"), delaying("late"), delaying("hold"),
}

// delaying draws a fault that makes one command arrive late, or a second time.
func delaying(kind string) draw {
	return func(p *planner, _ int) history.Fault {
		return onCommand(kind, p.rand.IntN(7), p.between(50*ms, 3*sec))
	}
}

// lasting is like the function "lasts", but also draws a Delay of messages and a number of Times, which some kinds
// of fault need.
func lasting(kind, aim string, from, to time.Duration) draw {
	return func(p *planner, _ int) history.Fault {
		return history.Fault{
			Kind: kind, Aim: aim, For: p.between(from, to), Delay: p.between(50*ms, 200*ms), Times: 3 + p.rand.IntN(3),
		}
	}
}

// loadScenarios have few faults or none: the load or an operator is the test.
var loadScenarios = []Scenario{
	{
		Name: "promote-load", Cases: []string{"C048", "C049"},
		Says:     "thousands of jobs are due at the same moment, and the sweeper is killed just then: each is promoted once, and later jobs do not have to wait",
		Settings: cluster(3, 12_000, 30*sec, dueTogether(800, 12*sec)), Bars: limits(),
		plan: func(p *planner) {
			once(12*sec, 12*sec+300*ms, lasts("kill", "sweeper", 2*sec, 2*sec))(p)
			p.needs["promotions"] = p.settings.Jobs / 2
		},
	},
	{
		Name: "producers", Cases: []string{"C029"},
		Says:     "producers are killed in the middle of a call: a job without a reply is stored once and whole, or not at all",
		Settings: cluster(3, 5_000, 30*sec), Bars: limits(),
		plan:  repeat(2*sec, 4*sec, lasts("kill", "producer", sec, sec)),
		needs: needs{"unknown outcomes": 1},
	},
	{
		Name: "calm", Says: "no fault at all: a duplicate, a late start or a refused result means that the set-up itself is broken",
		Settings: cluster(3, 3_000, 15*sec),
		Bars:     limits(none("duplicates", ""), none("condemned_unexplained", ""), none("stale_refused", ""), none("settled_again", "")),
		plan:     nothing,
	},
	{
		Name: "operators", Cases: []string{"C078", "C097", "C098", "C100"},
		Says: "queues are paused, limited, purged and retried, and jobs are cancelled and removed, while nodes and the operator are killed and replies are lost: " +
			"no job starts in a paused queue, no limit is exceeded, and cancelled and removed jobs stay so",
		Settings: cluster(4, 2_000, 20*sec, brief, handlers(50*ms, 600*ms), operated), Bars: limits(),
		plan: func(p *planner) {
			kinds, scripts := []string{"drop-reply", "late-copy", "lose"}, []string{"cancel", "remove", "pause", "revive", "purge"}
			for i := 0; p.next(500*ms, 1500*ms); i++ {
				p.add(history.Fault{
					Kind: kinds[i%len(kinds)], Aim: "producer", Script: scripts[i%len(scripts)], Nth: 1, Times: 1, Delay: p.between(100*ms, sec),
				})
				p.addAndWait(inTurn(lasts("kill", "operator", 0, sec), lasts("kill", "holder", 0, sec))(p, i))
			}
		},
		needs: needs{
			"kills mid-job": 1, "lost replies": 1, "cancels mid-job": 5, "removed jobs": 20, "revivals": 5, "pauses": 3, "limits": 2,
			evidence.CancelOnDeadNode: 1,
		},
	},
}
