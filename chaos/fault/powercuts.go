package fault

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// powerCutKinds harm the files of one machine while all are off. The replica with the newest data
// boots last, after For.
var powerCutKinds = []Kind{
	powerCut("machine-power-cut", "one file loses its end", machines.CutEnd, false),
	powerCut("machine-power-empty", "one file loses all its writes", machines.CutAll, false),
	powerCut("machine-power-nulls", "the end of one file is null bytes", machines.NullEnd, false),
	powerCut("machine-power-padded", "one file gets null bytes after its end", machines.AddNulls, false),
	powerCut("machine-power-damage", "one file is damaged in the middle", machines.Damage, false),
	powerCut("machine-power-snapshot", "one snapshot is damaged in the middle", machines.Damage, true),
	sickKind("machine-power-gone", "all lose their power, the master is gone for good, and the operator follows the advice", (*machineFault).masterGone),
	sickKind("machine-power-doubt", "a master without a keeper rewrites its file, all lose their power, and the operator follows the advice", (*machineFault).doubt),
	sickKind("machine-damage", "one machine boots with a file that is damaged in the middle", (*machineFault).bootDamaged),
}

func powerCut(name, says string, harm machines.Harm, snapshot bool) Kind {
	return sickKind(name, "all lose their power, and "+says, func(f *machineFault, ctx context.Context) error {
		last := f.replicas[1] // the first one may have lagged
		err := errors.Join(f.powerOffAll(ctx), f.target.HarmFile(harm, snapshot))
		for _, m := range f.w.Machines.All {
			if m != last {
				err = errors.Join(err, m.Boot(ctx))
			}
		}
		f.wait(ctx)
		f.since = time.Now()
		err = errors.Join(err, f.repair(ctx))
		f.until(ctx, "a master confirms calls", afterPowerCutIn, func() bool { return f.w.Machines.Serving(ctx) != nil })
		f.becomesWhole(ctx, afterPowerCutIn)
		return errors.Join(err, f.deleteKeptCopies(ctx))
	})
}

// powerOffAll freezes all machines first, so that they stop at the same moment.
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

// deleteKeptCopies follows the advice about each.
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

func (f *machineFault) masterGone(ctx context.Context) error {
	err := errors.Join(f.powerOffAll(ctx), f.target.CutOff(ctx), f.target.Wipe(true), f.replicas[0].Boot(ctx), f.replicas[1].Boot(ctx))
	poll(ctx, healedWithin, func() bool { return f.replicas[0].Runs(ctx) && f.replicas[1].Runs(ctx) })
	f.since = time.Now()
	f.chooseSuccessor(ctx, health.Silent)
	return err
}

// chooseSuccessor follows the first advice that has a command.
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

// doubt needs both replicas to lag. Their last writes are then in the master's snapshot, and no
// stamp follows them.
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
