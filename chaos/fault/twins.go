package fault

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/machines"
	"github.com/kelpiehq/kelpie/internal/machine/health"
	"github.com/kelpiehq/kelpie/queue"
)

// twinKinds last For, and look like a sickness, but a switch would not help. No Redis or Sentinel may end.
var twinKinds = []Kind{
	twin("machine-scripts", "the master runs one script of 300 ms after the other", (*machineFault).runScript),
	twin("machine-bursts", "the master gets writes as fast as it takes them", (*machineFault).burst),
	twin("machine-rewrites", "the master rewrites its file again and again, which slows its disk down", (*machineFault).rewrite),
	twin("machine-backups", "one backup follows the other", (*machineFault).backUp),
	twin("machine-slow-disks", "each sync of all three machines takes 150 ms", (*machineFault).slowDisks),
	twin("machine-busy-core", "another program keeps one core busy", (*machineFault).spin),
	twin("machine-keeper-kills", "one keeper after the other is killed", (*machineFault).killKeeper),
	sickKind("machine-disks-fill", "jobs fill all three disks, a keeper is killed, all lose their power, and the jobs are purged", (*machineFault).fillDisks),
}

// twin repeats a step.
func twin(name, says string, step func(*machineFault, context.Context) error) Kind {
	return sickKind(name, says, func(f *machineFault, ctx context.Context) (err error) {
		f.fallsSick()
		defer f.stopsNothing()()
		for err == nil && ctx.Err() == nil && time.Since(f.since) < f.fault.For {
			err = step(f, ctx)
		}
		return err
	})
}

// stopsNothing returns a check that all servers and Sentinels are still the same processes.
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
	_ = f.master.Do(ctx, "bgrewriteaof") // it is refused while one runs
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

// fillDisks uses a namespace of its own, which the judge does not see.
func (f *machineFault) fillDisks(ctx context.Context) error {
	const free, size = 580 << 20, 600 << 10
	c, err := f.w.Machines.Client("ballast")
	if err != nil {
		return err
	}
	defer c.Close()
	for _, m := range f.w.Machines.All {
		err = errors.Join(err, m.LeaveFree(ctx, free), m.Do(ctx, "config", "set", "rdbcompression", "no"))
	}
	if err != nil {
		return err
	}
	f.fallsSick()
	check := f.stopsNothing()
	payload := make([]byte, size)
	_, _ = rand.Read(payload) // it never fails
	enqueue := func(payload []byte) error {
		_, err := c.Enqueue(ctx, queue.Request{Kind: "ballast", Payload: fmt.Appendf(nil, `"%x"`, payload)})
		return err
	}
	isRefused, wasWarned := func() bool { return errors.Is(enqueue(payload[:1]), queue.ErrFull) }, false
	if !f.until(ctx, "new jobs are refused", 3*time.Minute, func() bool {
		for range 10 {
			_ = enqueue(payload[:size/2]) // isRefused tells
		}
		wasWarned = wasWarned || f.statusHas(ctx, health.Problem) && !isRefused()
		return isRefused() && history.Sleep(ctx, 3*time.Second) == nil && isRefused() // the end of a rewrite may brake for a moment
	}) {
		return nil
	}
	if !wasWarned {
		f.wrong("no problem came before new jobs were refused")
	}
	f.whileBraking(ctx, isRefused)
	check()
	if !f.restartFull(ctx) {
		return nil
	}
	for _, failed := range c.Purge(ctx, queue.DefaultQueue) {
		err = errors.Join(err, failed)
	}
	f.since = time.Now()
	f.until(ctx, "the purge has ended the refusals", namedWithin, func() bool { return enqueue(nil) == nil })
	return err
}

// whileBraking starts rewrites that cannot fit, and kills the keeper that brakes.
func (f *machineFault) whileBraking(ctx context.Context, isRefused func() bool) {
	for _, m := range f.w.Machines.All {
		_ = m.Do(ctx, "bgrewriteaof") // it is refused while one runs
	}
	_ = history.Sleep(ctx, 5*time.Second)
	f.since = time.Now()
	f.master.Signal(machines.UnitKeeper, syscall.SIGKILL)
	f.until(ctx, "the keeper's death has ended the refusals", 10*time.Second, func() bool { return !isRefused() })
	f.until(ctx, "the next keeper refuses new jobs", healedWithin, isRefused)
}

// restartFull cuts the power. The replicas then need a copy that does not fit beside their files.
func (f *machineFault) restartFull(ctx context.Context) bool {
	err := f.powerOffAll(ctx)
	for _, m := range f.w.Machines.All {
		err = errors.Join(err, m.Boot(ctx), f.nodeOf(m).Start(ctx))
	}
	if err != nil {
		f.problem(err.Error())
	}
	f.since = time.Now()
	return f.until(ctx, "a replica has the data on its disk", afterPowerCutIn, func() bool {
		_ = history.Sleep(ctx, time.Second)
		return slices.ContainsFunc(f.w.Machines.Reserve(ctx).Machines, func(m health.Machine) bool {
			isReady := !slices.ContainsFunc(m.Troubles, func(t health.Trouble) bool { return t.Level == health.Blocks })
			return m.Redis == "replica" && isReady && f.w.Machines.Serving(ctx) != nil
		})
	})
}
