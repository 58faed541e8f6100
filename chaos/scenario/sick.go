package scenario

import (
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// A machine can be sick without being dead: its disk is slow or full, its Redis is starved of CPU, or a power cut
// has damaged its files. The Sentinels may not notice that, so the keeper, the program that watches each machine,
// must heal or replace it. These scenarios make one of three machines sick at a time, except that power cuts and
// filled disks hit all three. One scenario tests the opposite: healthy machines that only look sick must be left
// alone.
//
// onMaster("slow-disk", 30*sec) is the fault "machine-slow-disk" on the master's machine, with 30 s until the next
// step. The method "lasting" sets the fault's For, and the method "by" its Delay. chaos/fault says what each kind
// of fault does with them.

// step is a fault, with an estimate of the time until the cluster is ready for another failover. The next step
// begins after that time.
type step struct {
	history.Fault
	takes time.Duration
}

func onMaster(kind string, takes time.Duration) step {
	return step{history.Fault{Kind: "machine-" + kind, Aim: "master"}, takes}
}

func onReplica(kind string, takes time.Duration) step {
	return step{history.Fault{Kind: "machine-" + kind, Aim: "replica"}, takes}
}

func (s step) lasting(d time.Duration) step { s.For = d; return s }
func (s step) by(d time.Duration) step      { s.Delay = d; return s }

// late lets one replica miss writes before a power cut, and boots the other 16 s late.
func (s step) late() step {
	s.Times, s.Delay, s.For, s.takes = 1, 4*sec, 16*sec, s.takes+20*sec
	return s
}

var (
	slowDisk = onMaster("slow-disk", 30*sec).by(150 * ms)
	// These masters still answer the Sentinels in time, so only the keeper can replace them.
	slowMasters    = []step{slowDisk, onMaster("starve", 32*sec).by(150 * ms)}
	oneSickMachine = []step{
		slowDisk, onMaster("starve", 32*sec),
		onMaster("slow-disk", 40*sec).by(900 * ms), onReplica("slow-disk", 20*sec).by(300 * ms), onReplica("starve", 22*sec), onMaster("lossy", 35*sec),
		onMaster("crashes", 18*sec), onReplica("crashes", 16*sec),
		onMaster("disk-full", 18*sec).lasting(8 * sec), onReplica("disk-full", 14*sec).lasting(8 * sec),
		onMaster("read-only", 14*sec), onReplica("read-only", 10*sec), onReplica("no-file", 12*sec), onReplica("no-inodes", 6*sec),
		onReplica("clock", 12*sec).lasting(5 * sec), onMaster("blind", 18*sec).lasting(sec), onMaster("full-failover", 30*sec), onReplica("rights", 12*sec),
		onMaster("damage", 15*sec), onReplica("damage", 10*sec), tiltAtFailover,
	}
	// sicknesses adds the power cuts, in which all three machines stop.
	sicknesses = append(slices.Clone(oneSickMachine),
		onMaster("power-cut", 20*sec), onMaster("power-cut", 20*sec).late(), onReplica("power-cut", 15*sec),
		onMaster("power-empty", 20*sec), onMaster("power-nulls", 20*sec), onMaster("power-padded", 15*sec), onReplica("power-nulls", 15*sec),
		onMaster("power-damage", 20*sec).late(), onReplica("power-damage", 15*sec), onMaster("power-snapshot", 20*sec),
		step{history.Fault{Kind: "machine-power-gone", Aim: "master", Times: 1, Delay: sec}, 35 * sec},
		step{history.Fault{Kind: "machine-power-doubt", Aim: "master", Times: 2, Delay: sec / 2}, 25 * sec},
	)
	// One replica lags for a second, and some machines boot 5 s after the others.
	anyFiles = step{history.Fault{Kind: "machine-power-files", Aim: "master", Times: 1, Delay: sec, For: 5 * sec}, 22 * sec}
	// A Sentinel enters its TILT mode after a pause of 2 s.
	tiltAtFailover = onMaster("tilt", 20*sec).lasting(2500 * ms)

	// twins are the faults that look like a sickness, but are harmless.
	twins = []string{"scripts", "rewrites", "slow-disks", "bursts", "backups", "busy-core", "keeper-kills"}
)

// sickScenarios test the promises of docs/troubleshoot/sick-machines.md. The self-test uses the short ones to find
// planted bugs.
var sickScenarios = []Scenario{
	onSickMachines("machine-sickness", "one of three machines after the other falls sick, also in a power cut: nothing confirmed is undone, work goes on by itself, and the status names the cause",
		shuffled, sicknesses...),
	onSickMachines("machine-power-cuts", "the master's file is padded, cut and damaged in power cuts, and the best replica boots late: nothing confirmed is undone",
		inOrder, onMaster("power-padded", 12*sec), onMaster("power-cut", 15*sec).late(), onMaster("power-damage", 15*sec).late()),
	onSickMachines("machine-slow-masters", "the master's disk is slow, and then its Redis is starved of CPU: it gives way", inOrder, slowMasters...),
	onSickMachines("machine-repairs", "a Sentinel is blind, a full master is replaced, a replica cannot write its copy, and two Sentinels are in TILT mode when the master dies: the keeper stops them",
		inOrder, onMaster("blind", 18*sec).lasting(sec), onMaster("full-failover", 28*sec), onReplica("no-file", 10*sec), tiltAtFailover),
	onSickMachines("machine-disks", "jobs fill all three disks: a problem comes first, then new jobs are refused, and a purge ends it",
		inOrder, onMaster("disks-fill", 60*sec)),
	onSickMachines("machine-full-boots", "jobs fill all three disks, and then the power fails: a replica makes room for its copy, and a purge works",
		inOrder, onMaster("power-full", 130*sec)),
	onSickMachines("machine-files", "after each of 21 power cuts, any files of one machine are damaged: nothing confirmed is undone, and it heals by itself",
		inOrder, append([]step{onMaster("power-sentinel", 20*sec)}, slices.Repeat([]step{anyFiles}, 20)...)...),
	slowReplica(),
	masterStops(),
	calmMachines(),
}

func calmMachines() Scenario {
	s := onMachines("machine-calm", "three healthy machines with disks of 2, 3 and 6 ms meet long scripts, rewrites, equally slow disks, bursts, backups, a busy core and killed keepers: no Redis or Sentinel is stopped",
		3*time.Minute, func(p *planner) {
			for i := 0; p.next(0, sec); i++ {
				p.addAndWait(onMaster(twins[i%len(twins)], 0).lasting(24 * sec).Fault)
			}
		})
	s.Bars = append(s.Bars, none("machine_restarts", "all machines were healthy"))
	return s
}

func slowReplica() Scenario {
	s := onSickMachines("machine-slow-replica", "for a minute one replica syncs in 6 ms and the others in 2 ms, and then each other machine dies: the lag stays under 2 s, and work goes on within 10 s",
		inOrder, onReplica("slow-replica", 80*sec).lasting(time.Minute).by(6*ms), onMaster("slow-replica", 85*sec).lasting(time.Minute).by(6*ms))
	s.jobsPerSecond = 130
	return s
}

func masterStops() Scenario {
	s := onSickMachines("machine-stops", "the master's Redis is stopped ten times: work pauses for at most 5 s, with one exception at most",
		inOrder, slices.Repeat([]step{onMaster("stop", 16*sec)}, 10)...)
	s.Bars = append(s.Bars, history.Bar{Measure: "slow_master_stops", Most: 1, Why: "the machine that stops hurries the election"})
	return s
}

func (p *planner) addStep(s step) {
	p.add(s.Fault)
	p.cursor += s.takes
}

func inOrder(*planner, []step) {}

func shuffled(p *planner, steps []step) {
	p.rand.Shuffle(len(steps), func(i, j int) { steps[i], steps[j] = steps[j], steps[i] })
}

// onSickMachines returns a scenario that lasts as long as its steps take.
func onSickMachines(name, says string, order func(*planner, []step), steps ...step) Scenario {
	const warmUp = 3 * sec
	length := warmUp + lastStart
	for _, s := range steps {
		length += s.takes
	}
	return onMachines(name, says, length, func(p *planner) {
		steps := slices.Clone(steps)
		order(p, steps)
		p.cursor = warmUp
		for i, s := range steps {
			if i == 0 || p.cursor+s.takes <= p.end {
				p.addStep(s)
			}
		}
	})
}
