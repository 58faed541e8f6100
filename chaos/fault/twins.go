package fault

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// On three machines, a keeper beside each Redis stops that server if it is sick, so that another machine takes
// over. A keeper that overreacts would cause needless failovers. The faults here are harmless "twins" of real
// sicknesses: they look similar, but a failover would not help. Examples are long scripts, a burst of writes, or
// disks that are slow on all three machines. During them no Redis or Sentinel may be stopped, and afterwards no
// problem may remain.

// twinKinds each last for Fault.For.
var twinKinds = []Kind{
	twin("machine-scripts", "the master runs one script of 300 ms after the other", (*machineFault).runScript),
	twin("machine-bursts", "the master gets writes as fast as it takes them", (*machineFault).burst),
	twin("machine-rewrites", "the master rewrites its file again and again, which slows its disk down", (*machineFault).rewrite),
	twin("machine-backups", "one backup follows the other", (*machineFault).backUp),
	twin("machine-slow-disks", "each sync of all three machines takes 150 ms", (*machineFault).slowDisks),
	twin("machine-busy-core", "another program keeps one core busy", (*machineFault).spin),
	twin("machine-keeper-kills", "one keeper after the other is killed", (*machineFault).killKeeper),
}

// twin returns a kind that repeats the function "step" until the fault is over. The machines get healthy disks of
// unequal speed, with syncs of 2, 3 and 6 ms.
func twin(name, says string, step func(*machineFault, context.Context) error) Kind {
	return sickKind(name, says, func(f *machineFault, ctx context.Context) (err error) {
		for i, m := range f.w.Machines.All { // the first is the master
			err = errors.Join(err, m.SetHealthySync([]time.Duration{2, 3, 6}[i]*time.Millisecond))
		}
		f.fallsSick()
		defer f.stopsNothing()()
		defer f.copiesNothing(ctx)()
		f.onHeal(func(ctx context.Context) error {
			err := f.repair(ctx)
			f.since = time.Now()
			f.until(ctx, "no problem is left", healedWithin, func() bool { return !f.statusHas(ctx, health.Problem) })
			return err
		})
		for err == nil && ctx.Err() == nil && time.Since(f.since) < f.fault.For {
			err = step(f, ctx)
		}
		if err != nil { // Redis may have been stopped; the check sees that only after its restart
			_ = history.Sleep(ctx, 5*time.Second)
		}
		return err
	})
}

// stopsNothing returns a function that checks that no Redis server or Sentinel was restarted since this call.
func (f *machineFault) stopsNothing() (check func()) {
	pids := func() (all []int) {
		for _, m := range f.w.Machines.All {
			all = append(all, m.PID(machines.UnitRedis), m.PID(machines.UnitSentinel))
		}
		return all
	}
	before := pids()
	return func() {
		if !slices.Equal(pids(), before) {
			f.wrong("a Redis or a Sentinel has ended")
		}
	}
}

const longScript = `local function us() local t = redis.call('TIME') return t[1] * 1e6 + t[2] end
local last = us() + 300000
while us() < last do end
return 'done'`

func (f *machineFault) runScript(ctx context.Context) error {
	return errors.Join(f.master.Do(ctx, "eval", longScript, 0), history.Sleep(ctx, 30*time.Millisecond))
}

const burstScript = `for i = 1, 2000 do redis.call('HSET', KEYS[1], i, ARGV[1]) end
return redis.call('UNLINK', KEYS[1])`

func (f *machineFault) burst(ctx context.Context) error {
	return f.master.Do(ctx, "eval", burstScript, 1, "burst", rand.Text())
}

func (f *machineFault) rewrite(ctx context.Context) error {
	_ = f.master.Do(ctx, "bgrewriteaof") // Redis refuses this if a rewrite is running
	return errors.Join(f.master.SlowDisk(150*time.Millisecond), history.Sleep(ctx, 2*time.Second))
}

func (f *machineFault) backUp(ctx context.Context) error { return f.replicas[0].Script(ctx, "backup") }

func (f *machineFault) slowDisks(ctx context.Context) (err error) {
	for _, m := range f.w.Machines.All {
		err = errors.Join(err, m.SlowDisk(150*time.Millisecond))
	}
	return errors.Join(err, history.Sleep(ctx, time.Second))
}

func (f *machineFault) spin(context.Context) error {
	for end := time.Now().Add(time.Second); time.Now().Before(end); {
	}
	return nil
}

func (f *machineFault) killKeeper(ctx context.Context) error {
	f.w.Machines.All[f.rand.IntN(len(f.w.Machines.All))].Signal(machines.UnitKeeper, syscall.SIGKILL)
	return history.Sleep(ctx, f.draw(0, 2*time.Second))
}
