package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// A leak shows only after a long time. A soak therefore runs many features together for an hour, with faults, and
// the judge checks that nothing keeps growing. The extra work and the measurements are in the package chaos/soak.
// There are two soaks: one on a single Redis, and one on three machines.
//
// How to read a scenario:
//   - cluster(nodes, jobs, duration, options...) sizes the run. With 0 jobs, their number is computed from the
//     duration.
//   - lasts(kind, target, shortest, longest) is a fault with a random length.
//   - The two times in repeat() and p.next() are the shortest and the longest pause before a fault.
//   - Bars are upper limits for measured figures. limits() allows no lost job.
//   - "needs" says how often events must happen for the run to count.

var soak = Scenario{
	Name: "soak", Says: "all features run under ever new names, while nodes are killed and restarted and an operator acts: no job is lost, and nothing keeps growing in Redis or in a node",
	Settings: cluster(4, 0, time.Hour, soaking, unique, schedules(2), func(s *history.Settings) { s.Work.Grouped, s.Work.GroupedQueue = 300, s.Queues[0] }),
	Bars:     limits(), jobsPerSecond: 10,
	plan:  soakPlan(repeat(2*sec, 8*sec, inTurn(lasts("kill", "random", 0, 3*sec), lasts("term", "random", 0, sec), killProducer, lasts("kill", "random", 0, 0), lasts("rolling", "all", 0, 0)))),
	needs: needs{"kills mid-job": 1, evidence.RepairedJobs: 3},
}

// machineSoak returns the soak on three machines. Its load has no flows for the judge, because those would stay in
// Redis until the end. The rounds of the package soak do run flows.
func machineSoak() Scenario {
	s := onMachines("machine-soak", "the soak on three machines with delays and backups, which die and fall sick in turn: nothing confirmed is undone, no healthy job dies or is held up, and nothing keeps growing", time.Hour, nil)
	soaking(&s.Settings)
	s.Settings.Nodes, s.Settings.Work.Once = 4, 100
	s.plan, s.jobsPerSecond, s.hasDelays = soakPlan(loseAndSicken, evidence.MinutesWithLags), 10, true
	s.needs[evidence.RepairedJobs], s.needs[machines.Backups] = 3, 3
	delete(s.needs, "ended flows")
	return s
}

// soaking adds the work of package soak, jobs with output, and a handler of many jobs.
func soaking(s *history.Settings) { s.Soak, s.Work.Written, s.Work.CallSize = true, true, 5 }

// soakPlan plans the faults, and requires that each feature was at work in three of every four minutes. It cannot
// require all minutes, because a fault can last a whole one.
func soakPlan(faults func(*planner), more ...string) func(*planner) {
	return func(p *planner) {
		for _, name := range append(more, evidence.MinutesWithOutput, evidence.MinutesWithCalls, evidence.MinutesWithLines, evidence.MinutesWithMoves) {
			p.needs[name] = max(1, int(p.end/time.Minute)*3/4)
		}
		faults(p)
	}
}

// loseAndSicken plans the loss of a machine and a sickness in turn, each in a drawn order.
func loseAndSicken(p *planner) {
	losses, steps := p.rand.Perm(len(machineFaults)), p.rand.Perm(len(oneSickMachine))
	for i := 0; p.next(10*sec, 20*sec); i++ {
		if i%2 == 0 {
			p.addLoss(machineFaults[losses[i/2%len(losses)]])
		} else if s := oneSickMachine[steps[i/2%len(steps)]]; p.cursor+s.takes <= p.end {
			p.addStep(s)
		}
	}
}
