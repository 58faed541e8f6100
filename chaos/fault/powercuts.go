package fault

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// A power cut can stop all three machines of a cluster at once, and leave a file on one of them cut short, empty or
// damaged. After the boot, the keepers (the programs that watch the machines) must find the best copy of the data
// and elect a master with it, within 90 s. Where they cannot decide that safely, "kelpie machines" must give the
// operator a command that works.
//
// The faults here create such situations, play the operator, and record each promise that Kelpie breaks, so that
// the judge fails the run.

// powerCutKinds cut the power, and most of them damage files of one machine while it is off. The last argument of
// powerCut says whether the damage hits Redis's snapshot instead of its append-only file.
var powerCutKinds = []Kind{
	powerCut("machine-power-cut", "one file loses its end", machines.CutEnd, false),
	powerCut("machine-power-empty", "one file loses all its writes", machines.CutAll, false),
	powerCut("machine-power-nulls", "the end of one file is null bytes", machines.NullEnd, false),
	powerCut("machine-power-padded", "one file gets null bytes after its end", machines.AddNulls, false),
	powerCut("machine-power-damage", "one file is damaged in the middle", machines.Damage, false),
	powerCut("machine-power-snapshot", "one snapshot is damaged in the middle", machines.Damage, true),
	sickKind("machine-power-sentinel", "all lose their power, and one machine loses the end of its file and its sentinel.conf", (*machineFault).loseSentinelConf),
	sickKind("machine-power-files", "all lose their power, and one or two of any machine's files are missing, empty, null bytes, cut or older", (*machineFault).damageFiles),
	sickKind("machine-power-gone", "all lose their power, the master is gone for good, and the operator follows the advice", (*machineFault).masterGone),
	sickKind("machine-power-doubt", "a master without a keeper rewrites its file, all lose their power, and the operator follows the advice", (*machineFault).doubt),
	sickKind("machine-damage", "one machine boots with a file that is damaged in the middle", (*machineFault).bootDamaged),
}

// powerCut returns a kind that cuts the power of all machines and damages one file of the target. The replica with
// the newest data boots last, after For.
func powerCut(name, says string, harm machines.Harm, snapshot bool) Kind {
	return sickKind(name, "all lose their power, and "+says, func(f *machineFault, ctx context.Context) error {
		err := errors.Join(f.powerOffAll(ctx), f.target.HarmFile(harm, snapshot))
		// replicas[0] may have lagged, so replicas[1] is the replica with the newest data.
		return errors.Join(err, f.bootAll(ctx, func(m *machines.Machine) bool { return m != f.replicas[1] }))
	})
}

// bootAll boots the machines that isEarly accepts at once, and the others after For. It checks that a master
// confirms calls in time, and that the cluster becomes ready for another failover.
func (f *machineFault) bootAll(ctx context.Context, isEarly func(*machines.Machine) bool) (err error) {
	for _, m := range f.w.Machines.All {
		if isEarly(m) {
			err = errors.Join(err, m.Boot(ctx))
		}
	}
	f.wait(ctx)
	f.since = time.Now()
	err = errors.Join(err, f.repair(ctx))
	f.until(ctx, "a master confirms calls", afterPowerCutIn, func() bool { return f.w.Machines.Serving(ctx) != nil })
	f.becomesWhole(ctx, afterPowerCutIn)
	return errors.Join(err, f.deleteKeptCopies(ctx))
}

func (f *machineFault) loseSentinelConf(ctx context.Context) error {
	err := errors.Join(f.powerOffAll(ctx), f.target.HarmFile(machines.CutEnd, false), f.target.DamageFile("sentinel.conf", "empty"))
	return errors.Join(err, f.bootAll(ctx, func(*machines.Machine) bool { return true }))
}

// damageFiles chooses at random a machine, one or two of its files, the damage to each file, and whether that
// machine boots first or last. One kind of damage replaces a file with an older version. That version was saved at
// the end of an earlier fault, when the machine may have had another role.
func (f *machineFault) damageFiles(ctx context.Context) error {
	roles, all := []string{"the master", "the replica that lagged", "the current replica"}, append([]*machines.Machine{f.master}, f.replicas...)
	role, isFirst := f.rand.IntN(len(all)), f.rand.IntN(2) == 0
	f.target = all[role]
	if err := f.powerOffAll(ctx); err != nil {
		return err
	}
	paths, err := f.target.Files()
	f.rand.Shuffle(len(paths), func(i, j int) { paths[i], paths[j] = paths[j], paths[i] })
	for _, path := range paths[:min(1+min(f.rand.IntN(4), 1), len(paths))] { // mostly two
		harm := machines.FileHarms[f.rand.IntN(len(machines.FileHarms))]
		f.note("%s of %s is: %s; it boots first: %v", path, roles[role], harm, isFirst)
		err = errors.Join(err, f.target.DamageFile(path, harm))
	}
	err = errors.Join(err, f.bootAll(ctx, func(m *machines.Machine) bool { return (m == f.target) == isFirst }))
	for _, m := range all {
		if f.rand.IntN(3) == 0 {
			err = errors.Join(err, m.RememberFiles())
		}
	}
	return err
}

// powerOffAll cuts the power of all machines. It freezes them first, so that they stop at the same moment.
func (f *machineFault) powerOffAll(ctx context.Context) (err error) {
	for _, m := range f.w.Machines.All {
		m.Freeze()
	}
	for _, m := range f.w.Machines.All {
		err = errors.Join(err, f.powerOff(ctx, m))
	}
	for _, m := range f.w.Machines.All {
		err = errors.Join(err, m.Mend(ctx))
	}
	return err
}

// deleteKeptCopies cleans up as an operator would. For each copy of old data that a machine has kept, it runs the
// command that "kelpie machines" advises.
func (f *machineFault) deleteKeptCopies(ctx context.Context) error {
	rows, err := f.target.Status(ctx)
	for _, m := range rows {
		for _, t := range m.Troubles {
			if t.Cause == health.KeptCopy {
				f.note("%s has kept a copy", m.Name)
				f.follow(ctx, t)
			}
		}
	}
	return err
}

// masterGone boots only the two replicas after a power cut, because the master is lost for good.
func (f *machineFault) masterGone(ctx context.Context) error {
	err := errors.Join(f.powerOffAll(ctx), f.target.CutOff(ctx), f.target.Wipe(true), f.replicas[0].Boot(ctx), f.replicas[1].Boot(ctx))
	poll(ctx, healedWithin, func() bool { return f.replicas[0].Runs(ctx) && f.replicas[1].Runs(ctx) })
	f.since = time.Now()
	f.chooseSuccessor(ctx, health.Silent)
	return err
}

// chooseSuccessor waits until "kelpie machines" reports this cause with a command, runs that command, and checks
// that another machine becomes the master.
func (f *machineFault) chooseSuccessor(ctx context.Context, cause health.Cause) {
	var advice health.Trouble
	for ctx.Err() == nil && advice.Command == "" {
		if advice = f.names(ctx, cause); advice.Cause == "" {
			return
		}
	}
	f.follow(ctx, advice)
	f.worksWithout(ctx)
}

// doubt makes it impossible to tell which machine has the newest data, so that the operator must decide. To compare
// copies, the machines rely on stamps that the master's keeper writes into Redis each second. This fault kills that
// keeper, and has the master rewrite its append-only file before the power cut. The plan must let both replicas
// lag: the last writes that they got are then inside the master's snapshot, and no stamp follows them.
func (f *machineFault) doubt(ctx context.Context) error {
	f.target.Keeper.Kill()
	err := errors.Join(history.Sleep(ctx, time.Second), f.target.Do(ctx, "bgrewriteaof"))
	poll(ctx, healedWithin, func() bool { return !f.target.Rewrites(ctx) })
	err = errors.Join(err, f.powerOffAll(ctx), f.repair(ctx))
	poll(ctx, healedWithin, func() bool { return f.replicas[0].Runs(ctx) && f.replicas[1].Runs(ctx) })
	f.since = time.Now()
	f.chooseSuccessor(ctx, health.Doubt)
	f.becomesWhole(ctx, afterPowerCutIn)
	return errors.Join(err, f.deleteKeptCopies(ctx))
}

func (f *machineFault) bootDamaged(ctx context.Context) error {
	f.since = time.Now()
	err := errors.Join(f.powerOff(ctx, f.target), f.target.HarmFile(machines.Damage, false), f.repair(ctx))
	f.worksWithout(ctx)
	f.follow(ctx, f.names(ctx, health.KeptCopy))
	return err
}
