package scenario

import (
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// On three machines, Kelpie promises that no failover undoes a confirmed call. These scenarios let whole machines
// fail, each with its Redis, its Sentinel and its node. The plans leave time after each fault until the "reserve is
// whole", which means that the replicas and Sentinels are ready for another failover.
//
// A fault's For says how long the machine is away. Before the fault, as many replicas as Times says get no writes
// for the time Delay.

// machineScenarios run on three machines with confirmed replies. The self-test uses the two short ones to find
// planted bugs.
var machineScenarios = []Scenario{
	onMachines("machine-loss", "one of three machines after the other is killed, frozen, cut off or wiped, also while replicas lag: nothing confirmed is undone, and no job with one attempt starts twice",
		390*sec, loseMachines(sec, 3*sec)),
	onMachines("machine-failovers", "two planned failovers on three machines, and then the master dies while both replicas lag: nothing confirmed is undone",
		50*sec, func(p *planner) {
			p.next(2*sec, 3*sec)
			p.addOnMachine(history.Fault{Kind: "machine-failover", Aim: "master", For: 3 * sec, Times: 1, Delay: sec})
			p.addOnMachine(history.Fault{Kind: "machine-failover", Aim: "replica", For: 3 * sec, Times: 1, Delay: sec})
			p.addOnMachine(history.Fault{Kind: "machine-kill", Aim: "master", For: 7 * sec, Times: 2, Delay: 2 * sec})
		}),
	onMachines("machine-boots", "the master of three machines boots without its data, and then all lose their power while the next master is away: nothing confirmed is undone",
		45*sec, func(p *planner) {
			p.next(2*sec, 3*sec)
			p.addOnMachine(history.Fault{Kind: "machine-wipe", Aim: "master"})
			p.addOnMachine(history.Fault{Kind: "machine-blackout", Aim: "master", For: 10 * sec})
		}),
}

// machineFaults are the ways to lose a machine, from which the long scenarios draw.
var machineFaults = []history.Fault{
	{Kind: "machine-kill", Aim: "master", For: 10 * sec},
	{Kind: "machine-kill", Aim: "master"},
	{Kind: "machine-kill", Aim: "replica", For: 7 * sec},
	{Kind: "machine-wipe", Aim: "master", For: 10 * sec},
	{Kind: "machine-wipe", Aim: "master"},
	{Kind: "machine-wipe", Aim: "replica", For: 7 * sec},
	{Kind: "machine-freeze", Aim: "master", For: 4 * sec}, // the machine wakes up in the middle of the failover
	{Kind: "machine-freeze", Aim: "replica", For: 7 * sec},
	{Kind: "machine-cut", Aim: "master", For: 12 * sec},
	{Kind: "machine-cut", Aim: "replica", For: 7 * sec},
	{Kind: "machine-link", Aim: "master", For: 35 * sec}, // longer than two leases
	{Kind: "machine-link", Aim: "replica", For: 6 * sec},
	{Kind: "machine-failover", Aim: "master", For: 3 * sec},
	{Kind: "machine-failover", Aim: "replica", For: 3 * sec},
}

// loseMachines plans all machineFaults in a random order, and repeats that order until the run is over. The pause
// before each fault is drawn between from and to.
func loseMachines(from, to time.Duration) func(*planner) {
	return func(p *planner) {
		order := p.rand.Perm(len(machineFaults))
		for i := 0; p.next(from, to); i++ {
			p.addLoss(machineFaults[order[i%len(order)]])
		}
	}
}

// addLoss plans one of machineFaults if it fits into the run. In half of the cases, replicas lag before the fault:
// Times says how many, and Delay for how long.
func (p *planner) addLoss(f history.Fault) {
	if f.Kind != "machine-link" && p.rand.IntN(2) == 0 {
		f.Times, f.Delay = 1, p.between(200*ms, 2*sec)
		if f.Aim == "master" { // only then may both replicas lag; otherwise two machines would have failed
			f.Times += p.rand.IntN(2)
		}
	}
	if len(p.faults) == 0 || p.cursor+f.Delay+f.For < p.end {
		p.addOnMachine(f)
	}
}

// addOnMachine plans a fault, and moves the cursor to about when the reserve will be whole again.
func (p *planner) addOnMachine(f history.Fault) {
	p.addAndWait(f)
	p.cursor += f.Delay
	switch {
	case f.Kind == "machine-freeze":
		p.cursor += 30 * sec // a Sentinel that was frozen stays passive for 30 s (TILT mode)
	case f.Aim == "master", f.Kind == "machine-failover":
		p.cursor += 12 * sec
	default:
		p.cursor += 3 * sec
	}
}

// onMachines returns a scenario on three machines, from its name, its description, its duration and its plan. Its
// load contains many kinds of writes whose reply somebody acts on, because a failover that undid such a write would
// do harm.
func onMachines(name, says string, d time.Duration, plan func(*planner)) Scenario {
	load := func(s *history.Settings) {
		s.Queues, s.Workers = []string{"a", "b", "pulled"}, 20
		s.PullWorkers, s.PullQueue, s.PullLease, s.PullDurable = 2, "pulled", 30*sec, true
		w := &s.Work
		w.Once, w.Cancelled, w.CLI, w.Schedules, w.InFlight = 400, 50, 5, 2, 1000
		w.Parents, w.Panicking, w.Overrun, w.Impatient = 0, 0, 0, 0
		w.Resume = history.ResumeWork{Share: 150, Items: 5, Signalled: 600}
	}
	return Scenario{
		Name: name, Says: says + " (needs root on Linux)", Settings: cluster(3, 0, d, load), jobsPerSecond: 20,
		Server: Server{Fsync: "always", Sentinel: true, Machines: true},
		Bars:   limits(none("condemned_unexplained", "only one machine had failed"), history.Bar{Measure: "machine_pause_max_ms", Most: 25_000, Why: "three elections are enough"}),
		plan: func(p *planner) {
			p.settings.Work.Flows = int(p.end / (2 * sec))
			plan(p)
		},
		needs: needs{"ticks": 10, "saves": 10, "ended waits": 5, "ended flows": 3, "results at other nodes": 5, "relayed rows": 10},
	}
}
