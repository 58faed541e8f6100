package fault

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// Kelpie can run on three machines, each with a Redis server, a Sentinel, a node, and a "keeper" that watches the
// machine. It then promises to survive the loss of any one machine without losing a confirmed write. The faults
// here test that: they kill, wipe, freeze or disconnect a whole simulated machine.
//
// Each fault first waits until the cluster is ready for a failover. It can then make replicas miss the latest
// writes, so that a failover to the wrong replica would lose data.

const (
	aimMaster  = "master" // the machine whose Redis has this role
	aimReplica = "replica"

	threeMachines = "three machines, each with Redis, a Sentinel and a node"
)

// machineKinds break one of three machines, with its node. Before the hit, Fault.Times replicas stop receiving
// writes for Fault.Delay.
var machineKinds = []Kind{
	machineKind("machine-kill", "a machine loses its power, and boots after For", (*machineFault).kill),
	machineKind("machine-wipe", "a machine dies, and boots without its data after For", (*machineFault).wipe),
	machineKind("machine-freeze", "a machine stands still for For (SIGSTOP)", (*machineFault).freeze),
	machineKind("machine-cut", "a machine has no network for For", (*machineFault).cutOff),
	machineKind("machine-link", "a machine and a replica's machine do not reach each other for For", (*machineFault).cutLink),
	machineKind("machine-failover", "SENTINEL FAILOVER, once no replica lags any more", (*machineFault).failover),
	machineKind("machine-blackout", "a machine dies, and after For the others; the one with the oldest data boots first", (*machineFault).blackout),
}

// machineFault is an injection that knows the roles of the machines.
type machineFault struct {
	*injection
	target   *machines.Machine
	master   *machines.Machine   // the master when the fault began
	replicas []*machines.Machine // in random order; if a replica is the target, it is the first
	since    time.Time           // the time from which the deadlines of Kelpie's promises count, in the method "until"
}

func machineKind(name, says string, inject func(*machineFault, context.Context) error) Kind {
	return Kind{
		Name: name, Says: says, Aims: []string{aimMaster, aimReplica}, Needs: []string{threeMachines}, oneByOne: true,
		inject: func(ctx context.Context, i *injection) error {
			f := &machineFault{injection: i}
			if err := f.begin(ctx); err != nil {
				return err
			}
			return inject(f, ctx)
		},
	}
}

// begin waits until all replicas and Sentinels that a failover needs are ready. It then chooses the target, and
// lets replicas fall behind.
func (f *machineFault) begin(ctx context.Context) (err error) {
	if f.target, f.replicas, err = f.w.Machines.WaitWhole(ctx); err != nil {
		f.problem(err.Error())
		return err
	}
	f.master = f.target
	if f.rand.IntN(2) == 0 {
		slices.Reverse(f.replicas)
	}
	if f.aim == aimReplica {
		f.target = f.replicas[0]
	}
	f.onHeal(f.repair)
	for _, m := range f.replicas[:min(f.fault.Times, len(f.replicas))] {
		if err := m.Lag(ctx); err != nil {
			return err
		}
	}
	return history.Sleep(ctx, f.fault.Delay)
}

// repair restores the network, the disks and the clocks of all machines, and starts every program that is not
// running.
func (f *machineFault) repair(ctx context.Context) (err error) {
	for _, m := range f.w.Machines.All {
		err = errors.Join(err, m.Mend(ctx), m.Cure(ctx), m.Boot(ctx))
		node := f.nodeOf(m)
		node.Resume()
		if !node.Running() {
			err = errors.Join(err, node.Start(ctx))
		}
	}
	return err
}

func (f *machineFault) nodeOf(m *machines.Machine) Process {
	return f.w.Nodes[slices.IndexFunc(f.w.Nodes, func(p Process) bool { return p.Name() == m.Name })]
}

// hitNode records that the node of a machine is hit now. Unlike injection.hit, it does not read the node's session
// and jobs, because Redis may not answer.
func (f *machineFault) hitNode(m *machines.Machine, signal string) {
	f.record(history.FaultEvent{Phase: history.Hit, Target: m.Name, Signal: signal, PID: f.nodeOf(m).PID()})
}

// powerOff kills all processes of a machine. In half of the cases it first cuts the machine's network, so that its
// connections fall silent instead of being reset.
func (f *machineFault) powerOff(ctx context.Context, m *machines.Machine) (err error) {
	f.hitNode(m, sigkill)
	if f.rand.IntN(2) == 0 {
		f.note("%s fell silent", m.Name)
		err = m.CutOff(ctx)
	}
	f.nodeOf(m).Kill()
	return errors.Join(err, m.Kill())
}

func (f *machineFault) kill(ctx context.Context) error {
	defer f.wait(ctx)
	return f.powerOff(ctx, f.target)
}

// wipe powers a machine off and deletes its data. A machine that boots at once (For is 0) keeps its old
// configuration, because that is the harder case.
func (f *machineFault) wipe(ctx context.Context) error {
	defer f.wait(ctx)
	return errors.Join(f.powerOff(ctx, f.target), f.target.Wipe(f.fault.For > 0))
}

func (f *machineFault) freeze(ctx context.Context) error {
	defer f.wait(ctx)
	f.hitNode(f.target, sigstop)
	f.target.Freeze()
	f.nodeOf(f.target).Pause()
	return nil
}

func (f *machineFault) cutOff(ctx context.Context) error {
	defer f.wait(ctx)
	f.hitNode(f.target, "")
	return f.target.CutOff(ctx)
}

// cutLink cuts the network between the target and a replica. A cut between the two replicas hits no node. A cut
// between the master and a replica hits both their nodes: the replica's node cannot reach the master, and the
// master's node cannot ask all Sentinels.
func (f *machineFault) cutLink(ctx context.Context) error {
	defer f.wait(ctx)
	if f.aim == aimMaster {
		f.hitNode(f.target, "")
		f.hitNode(f.replicas[1], "")
	} else {
		f.hitRedis()
	}
	return f.target.CutLink(ctx, f.replicas[1])
}

func (f *machineFault) failover(ctx context.Context) error {
	if err := f.repair(ctx); err != nil {
		return err
	}
	if _, _, err := f.w.Machines.WaitWhole(ctx); err != nil {
		return err
	}
	defer f.wait(ctx)
	f.hitRedis()
	var err error
	poll(ctx, 15*time.Second, func() bool { // a Sentinel reads the priorities only every 10 s
		err = f.target.Failover(ctx)
		return err == nil || !strings.HasPrefix(err.Error(), "NOGOODSLAVE")
	})
	return err
}

// slowBoot is how much later the other machines boot in a blackout. It is long enough for two elections of the
// Sentinels.
const slowBoot = 12 * time.Second

// blackout kills the target, and after For the other two machines. All Sentinels then start again, but at first
// only the target's Redis does. So the only server that they could promote has the oldest data.
func (f *machineFault) blackout(ctx context.Context) error {
	err := f.kill(ctx)
	for _, m := range f.w.Machines.All {
		if m != f.target {
			err = errors.Join(err, f.powerOff(ctx, m))
		}
	}
	for _, m := range f.w.Machines.All {
		err = errors.Join(err, m.Mend(ctx), m.Sentinel.Start(ctx), m.Keeper.Start(ctx))
	}
	return errors.Join(err, f.target.Boot(ctx), history.Sleep(ctx, slowBoot))
}
