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

const (
	aimMaster  = "master" // the machine whose Redis has this role
	aimReplica = "replica"

	threeMachines = "three machines, each with Redis, a Sentinel and a node"
)

// machineKinds break one of three machines, with its node. Before that, Times replicas lag for Delay.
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
	master   *machines.Machine   // at the beginning
	replicas []*machines.Machine // in a drawn order; a target is the first
	since    time.Time           // from when a promise counts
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

// begin waits until the reserve is whole, chooses the target and lets replicas lag.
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

// repair mends the network, the disks and the clocks, and starts all that does not run.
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

// hitNode records that the node of a machine is hit now. Redis may not answer, so its session and
// its jobs are not read.
func (f *machineFault) hitNode(m *machines.Machine, signal string) {
	f.record(history.FaultEvent{Phase: history.Hit, Target: m.Name, Signal: signal, PID: f.nodeOf(m).PID()})
}

// powerOff kills all processes of a machine. Half of the time its kernel falls silent too, so that
// no connection is reset.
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

// wipe leaves the old configuration to a machine that boots at once, since that is the harder case.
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

// cutLink hits no node if the link is that between the replicas. Otherwise it hits two: one does not
// reach the master, and the other cannot ask all Sentinels.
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

// slowBoot is long enough for two elections.
const slowBoot = 12 * time.Second

// blackout offers the Sentinels only the oldest copy of the data for a while.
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
