package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// featureScenarios test unique jobs, capacities, schedules, upgrades, groups and pull workers. Each of these
// features keeps state of its own in Redis, which a crash or a lost reply could leave wrong. So each scenario uses
// a load that leans on its feature, and needs proof that the feature's rules were put to the test.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run.
//   - lasts(kind, target, shortest, longest) is a fault with a random length. A "holder" is a node that holds jobs.
//   - The two times in repeat(), once() and p.next() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job, and none() requires a figure to be
//     0.
//   - "needs" says how often events must happen for the run to count: "every" means once for each planned fault,
//     and "half" half as often.
var featureScenarios = []Scenario{
	{
		Name: "unique", Says: "jobs with unique keys fail and are retried, nodes are killed and Redis is set back: a key has one owner, refuses jobs only while it is held, and is gone at the end",
		Settings: cluster(4, 4_000, 40*sec, unique), Loss: history.Loss{Window: 6 * sec, Why: "Redis was set back by so much"},
		plan: func(p *planner) {
			kill := lasts("kill", "holder", 0, 2*sec)
			repeat(2*sec, 4*sec, inTurn(kill, lasts("rollback", "redis", sec, 3*sec), kill))(p)
			p.needs["rollbacks"] = (p.count("rollback", "") + 1) / 2
		},
		needs: needs{"kills mid-job": 1, "retries": 20, "refused duplicates": 20, "replaced jobs": 10},
	},
	{
		Name: "capacity", Says: "an operator sets and removes capacities, while replies are lost and nodes are killed: no producer exceeds a capacity, no job is refused below it, and a refused job takes no key and never runs",
		Settings: cluster(3, 2_000, 12*sec, brief, unique), Bars: limits(),
		plan: func(p *planner) {
			repeat(300*ms, sec, fillQueues)(p)
			p.cursor = 0
			lostReply := func(p *planner, _ int) history.Fault { return onCommand("drop-reply", 1, 0) }
			repeat(sec, 2*sec, inTurn(lostReply, lasts("kill", "holder", 0, sec)))(p)
		},
		needs: needs{"refusals of full queues": 50, "lost replies": 1, "refused duplicates": 1},
	},
	{
		Name: "schedules", Says: "50 schedules fire each second, and the sweeper is killed every 10 s: each tick makes one job, and none is missed or early",
		Settings: cluster(5, 120, 2*time.Minute, workers(20), schedules(50)), Bars: limits(),
		plan: func(p *planner) {
			for more := p.next(4*sec, 5*sec); more; more = p.next(9900*ms, 10100*ms) {
				p.add(history.Fault{Kind: "kill", Aim: "sweeper", For: p.between(0, 2*sec)})
			}
		},
		needs: needs{"sweeper kills": half, "ticks": 50},
	},
	{
		Name: "schedules-calm", Says: "50 schedules fire each second, without faults: the report shows how late their jobs start",
		Settings: cluster(5, 60, time.Minute, workers(20), schedules(50)), Bars: limits(),
		plan: nothing, needs: needs{"ticks": 50},
	},
	{
		Name: "upgrade", Says: "unique jobs, schedules and groups run while nodes are killed, with --old-kelpie beside nodes of another release: no job is lost or doubled",
		Settings: cluster(4, 1_000, 15*sec, unique, schedules(10), func(s *history.Settings) { s.Work.Grouped = 300 }), Bars: limits(),
		plan:  repeat(2*sec, 3*sec, inTurn(lasts("kill", "sweeper", sec, sec), lasts("kill", "holder", sec, sec))),
		needs: needs{"sweeper kills": 1, "refused duplicates": 10, "ticks": 10},
	},
	{
		Name: "groups", Says: "groups get random limits, rates, pauses and holds, while nodes are killed and replies are lost: no group exceeds a limit or breaks its order, and none waits without a reason",
		Settings: cluster(4, 1_500, 25*sec, grouped), Bars: groupsGoOn,
		plan: func(p *planner) {
			repeat(500*ms, sec, func(_ *planner, i int) history.Fault {
				if i%4 == 3 {
					return history.Fault{Kind: "drop-reply", Aim: "producer", Script: "enqueue", Nth: 1, Times: 1}
				}
				return history.Fault{Kind: "drop-reply", Aim: "holder", Script: "exchange", Nth: 1, Times: 1}
			})(p)
			p.cursor = 0
			killsInTurn(p)
			p.needs["lost replies"] = 5
		},
		needs: groupNeeds,
	},
	{
		Name: "pull", Says: "nodes and pull workers are killed, and workers are stopped beyond their lease: no job is lost, each result counts once, and the jobs of a killed node soon run again",
		Settings: cluster(4, 10_000, time.Minute, pulled(4, 30), onePriority), Bars: soonElsewhere,
		plan: func(p *planner) {
			// No stop follows the kill of a node: a job that goes to a stopped worker would add its lease to the recovery time.
			kill := lasts("kill", "holder", 2500*ms, 3*sec)
			repeat(sec, 1500*ms, inTurn(kill, lasts("kill", "worker", 0, sec), stopWorker, kill))(p)
			p.needs["kills mid-job"] = (p.count("kill", "holder") + 1) / 2
		},
		needs: needs{"worker kills mid-job": 1, "expired leases": 1, "late worker results": 1, "results at other nodes": 100, "reclaimed jobs": 1},
	},
	{
		Name: "pull-restarts", Says: "jobs of a minute with one attempt run under durable leases, while a node is killed, all are restarted in turn and the sweeper is killed: each starts once and completes",
		Settings: cluster(3, 60, 50*sec, pulled(3, 0), durable, func(s *history.Settings) {
			s.PullLease, s.Drain = 10*sec, 25*sec
			s.Work = history.Work{Producers: 1, Shortest: time.Minute, Longest: time.Minute, Once: 1000, Delayed: 1000, Later: sec, Together: true}
		}),
		Bars: limits(none("reclaimed", "the leases are durable"), none("duplicates", "no worker was hit")),
		plan: func(p *planner) {
			once(5*sec, 7*sec, lasts("kill", "holder", 3*sec, 3*sec))(p)
			once(3*sec, 5*sec, lasts("rolling", "all", 0, 0))(p)
			once(20*sec, 25*sec, lasts("kill", "sweeper", 3*sec, 3*sec))(p)
			p.needs["completions after a takeover"] = p.settings.Jobs
		},
		needs: needs{"faults": every, "kills mid-job": 1, "sweeper kills": 1},
	},
	{
		Name: "pull-ahead", Says: "pull workers that ask ahead are killed, stopped and frozen, while limits and rates change: no job is lost, no limit is exceeded, and a job that is given back spends nothing",
		Settings: cluster(2, 2_100, 18*sec, pulled(5, 0), durable, askAhead), Bars: limits(),
		plan: func(p *planner) {
			for range 2 { // two workers at a time, because not every freeze meets a prefetched job
				repeat(sec, 2*sec, stopWorker)(p)
				p.cursor = sec
			}
			repeat(800*ms, 1200*ms, inTurn(lasts("term", "worker", 0, 0), lasts("kill", "worker", 0, 300*ms)))(p)
		},
		needs: needs{
			"jobs held ahead": 200, "jobs given back": 50, "kills with jobs ahead": 1, "graceful stops with jobs ahead": 1,
			"freezes with jobs ahead": 1, "limits set with jobs ahead": 1, "expired leases": 1, "groups at their limit": 1, "rates used up": 10,
		},
	},
}

// askAhead lets pull workers prefetch jobs from a plain, a limited and a grouped queue. Each queue has a backlog
// from the first second on. Some prefetched jobs get a slot in time, and others are given back.
func askAhead(s *history.Settings) {
	s.Queues, s.Workers, s.PullAhead = []string{"plain", "limited", "grouped"}, 6, 3
	dueTogether(250, sec)(s)
	handlers(100*ms, 250*ms)(s)
	s.Work.LimitedQueue, s.Work.GroupedQueue, s.Work.Grouped, s.Work.Impatient = "limited", "grouped", 500, 0
}

// pulled lets n pull workers run the jobs. The argument "long" says how many of a thousand jobs run for longer than
// a lease, and longer than it takes to detect a dead node. The handlers of pull workers enqueue no jobs and do not
// panic.
func pulled(n, long int) option {
	return func(s *history.Settings) {
		s.PullWorkers, s.PullLease, s.Workers = n, 3*sec, 100
		s.Work.Long, s.Work.Parents, s.Work.Panicking = long, 0, 0
	}
}

// durable lets pull workers ask for durable leases, which outlive their node. No job times out, because the log
// would not say whether the worker failed the job or the node that took over the lease.
func durable(s *history.Settings) { s.PullDurable, s.Work.Overrun = true, 0 }

// stopWorker stops a pull worker for longer than its lease.
var stopWorker = lasts("stop", "worker", 4*sec, 5*sec)

// unique gives half of the jobs a unique key. More jobs fail, die and are revived, and some
// expire.
func unique(s *history.Settings) {
	w := &s.Work
	w.Unique, w.Expiring, w.Failing, w.Doomed, w.Revived, w.Later = 500, 30, 200, 30, 30, 2*sec
}

// grouped puts most jobs into groups. Some are unique, expire, or die and block their group.
// Workers are plenty, so that only the rules of groups make a job wait.
func grouped(s *history.Settings) {
	unique(s)
	handlers(50*ms, 400*ms)(s)
	s.Workers, s.Settle = 20, 25*sec
	s.Work.Grouped, s.Work.Unique, s.Work.Impatient, s.Work.Failing, s.Work.Doomed, s.Work.Revived = 900, 150, 0, 100, 15, 15
}

// groupsGoOn limits how long a group waits without a reason.
var groupsGoOn = limits(
	history.Bar{Measure: "group_idle_max_ms", Most: 2000, Why: "each node asks a grouped queue once a second"},
	history.Bar{Measure: "group_recovery_max_ms", Most: 3000, Why: "kill -9 until the groups of the node's jobs had their slots back"},
)

var groupNeeds = needs{
	"kills mid-job": 2, "sweeper kills": 1, "expired jobs": 5, "replaced jobs": 1,
	"groups at their limit": 50, "rates used up": 50, "group holds": 10, "heads started again": 10, "blocked groups": 1,
}

// schedules adds schedules that fire each second.
func schedules(n int) option { return func(s *history.Settings) { s.Work.Schedules = n } }
