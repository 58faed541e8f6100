package fault

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
	"github.com/kelpiehq/kelpie/internal/redis/health"
)

// One of Kelpie's three machines can be "sick": still running, but with a slow or full disk, a starved Redis,
// packet loss or a wrong clock. A Sentinel alone may not replace such a master, so each machine has a keeper that
// watches for these troubles. Kelpie makes promises about them: another master takes over within 30 s, "kelpie
// machines" names the cause within a minute and blames no healthy machine, and the command that it advises works.
//
// These faults check the promises themselves while they run. They record each broken promise in the history, where
// the judge finds it.

// sickKinds make one of three machines sick. Each fault lasts until its promises are kept or overdue.
var sickKinds = []Kind{
	sickKind("machine-stop", "Redis gets SIGTERM, and its unit starts it again", (*machineFault).stopRedis),
	sickKind("machine-slow-disk", "each sync of a machine takes Delay", (*machineFault).slowDisk),
	sickKind("machine-starve", "Redis runs for 10 ms, and then stands still for Delay (default 390 ms), again and again", (*machineFault).starve),
	sickKind("machine-lossy", "a machine loses a fifth of its packets, and the operator follows the advice", (*machineFault).losePackets),
	sickKind("machine-crashes", "Redis is killed again and again", (*machineFault).crashes),
	sickKind("machine-disk-full", "a disk has no room left", (*machineFault).diskFull),
	sickKind("machine-no-inodes", "a disk has no inodes left", (*machineFault).noInodes),
	sickKind("machine-read-only", "a disk becomes read-only", (*machineFault).readOnly),
	sickKind("machine-no-file", "a Redis copies the data, but cannot write its file of them", (*machineFault).noFile),
	sickKind("machine-clock", "the clock of a machine jumps by a minute, back or ahead", (*machineFault).shiftClock),
	sickKind("machine-blind", "the clock of a replica's Sentinel is set back by an hour, and then the master loses its power", (*machineFault).blind),
	sickKind("machine-tilt", "the Sentinels of both replicas stand still for For, and meanwhile the master is killed", (*machineFault).tilt),
	sickKind("machine-full-failover", "a master above maxmemory stands still until it is replaced", (*machineFault).fullFailover),
	sickKind("machine-rights", "the user of the nodes loses a right on one server, and the operator follows the advice", (*machineFault).loseRight),
}

func sickKind(name, says string, inject func(*machineFault, context.Context) error) Kind {
	k := machineKind(name, says, func(f *machineFault, ctx context.Context) error {
		f.onHeal(f.getWell)
		// Wait for a running backup to end. A Redis that is sending a backup may be slow for minutes without
		// counting as sick, so the promises would not apply to it.
		poll(ctx, healedWithin, func() bool { return !f.w.Machines.BacksUp() })
		return inject(f, ctx)
	})
	k.Needs = append(k.Needs, machines.NeedsSick)
	return k
}

// getWell ends the sickness, and waits until the keepers have noticed that.
func (f *machineFault) getWell(ctx context.Context) error {
	err := f.repair(ctx)
	poll(ctx, healedWithin, func() bool { return !f.statusHas(ctx, health.Problem) })
	return err
}

// statusHas runs "kelpie machines" on the target, and reports whether it shows a trouble of this level or fails.
func (f *machineFault) statusHas(ctx context.Context, level health.Level) bool {
	_ = history.Sleep(ctx, time.Second/2)
	rows, err := f.target.Status(ctx)
	return err != nil || slices.ContainsFunc(rows, func(m health.Machine) bool {
		return slices.ContainsFunc(m.Troubles, func(t health.Trouble) bool { return t.Level == level })
	})
}

// The deadlines of the promises: until the cause is named, until a master works again, and the same after a power
// cut.
const (
	namedWithin     = time.Minute
	healedWithin    = 30 * time.Second
	afterPowerCutIn = 90 * time.Second
)

// wrong records a broken promise.
func (f *machineFault) wrong(format string, args ...any) {
	f.record(history.FaultEvent{Phase: machines.Wrong, Target: f.target.Name, Note: fmt.Sprintf(format, args...)})
}

// fallsSick records the hit, and starts the time from which the deadlines of the promises count.
func (f *machineFault) fallsSick() {
	f.hitRedis()
	f.since = time.Now()
}

// until waits for the function "holds" to return true, but no longer than the time "within" after f.since. It notes
// how long that took, or records a broken promise, which the text "what" describes.
func (f *machineFault) until(ctx context.Context, what string, within time.Duration, holds func() bool) bool {
	switch ok := poll(ctx, within-time.Since(f.since), holds); {
	case ok && time.Since(f.since) <= within:
		f.note("%s after %.1f s", what, time.Since(f.since).Seconds())
		return true
	case ctx.Err() == nil:
		f.wrong("not within %v: %s", within, what)
	}
	return false
}

// worksWithout waits until a machine other than the target is the master and confirms calls.
func (f *machineFault) worksWithout(ctx context.Context) {
	f.until(ctx, "another master confirms calls", healedWithin, func() bool {
		master := f.w.Machines.Serving(ctx)
		return master != nil && master != f.target
	})
}

// passing lists the troubles that a healthy machine may show for a moment, during a failover or when the test
// computer stalls.
var passing = []health.Cause{health.Starting, health.Behind, health.Tilt, health.Silent, health.Other}

// names waits until "kelpie machines" names one of these causes for the target, and shows at most warnings for the
// other machines. It runs the command on another machine than the target, and returns the trouble that it found.
func (f *machineFault) names(ctx context.Context, causes ...health.Cause) (found health.Trouble) {
	observer := f.w.Machines.All[(slices.Index(f.w.Machines.All, f.target)+1)%len(f.w.Machines.All)]
	var said []string
	named := f.until(ctx, fmt.Sprint("the status names ", causes[0]), namedWithin, func() bool {
		_ = history.Sleep(ctx, time.Second/2)
		rows, _ := observer.Status(ctx) // after an error the next round asks again
		found, said = health.Trouble{}, nil
		blamesOthers := false
		for _, m := range rows {
			for _, t := range m.Troubles {
				said = append(said, m.Describe(t))
				switch {
				case m.Address == f.target.IP:
					if slices.Contains(causes, t.Cause) && found.Cause == "" {
						found = t
					}
				case t.Level != health.Warning:
					blamesOthers = true
					if !slices.Contains(passing, t.Cause) {
						f.wrong("the status blames a healthy machine: %s", m.Describe(t))
					}
				}
			}
		}
		return found.Cause != "" && !blamesOthers
	})
	if !named {
		f.note("the status said %q", said)
	}
	return found
}

// treats checks two promises at the same time: a healthy master confirms calls, and the cause is named. If the
// target is a replica, it also checks that the master's Redis was not restarted.
func (f *machineFault) treats(ctx context.Context, causes ...health.Cause) {
	pid := f.master.PID(machines.UnitRedis)
	var checks sync.WaitGroup
	checks.Go(func() { f.worksWithout(ctx) })
	f.names(ctx, causes...)
	checks.Wait()
	if f.target != f.master && f.master.PID(machines.UnitRedis) != pid {
		f.wrong("the Redis of the healthy master %s has ended", f.master.Name)
	}
}

// inBackground runs do until stop cancels its context. stop waits for it.
func inBackground(ctx context.Context, do func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		do(ctx)
	}()
	return func() {
		cancel()
		<-done
	}
}

// follow runs the command that "kelpie machines" has advised, as an operator would.
func (f *machineFault) follow(ctx context.Context, advice health.Trouble) {
	if advice.Cause == "" { // names has already recorded the broken promise
		return
	}
	if err := f.w.Machines.Follow(ctx, advice); err != nil {
		f.wrong("the advice has failed: %v", err)
	}
	f.since = time.Now()
}

// becomesWhole waits until all replicas and Sentinels that a failover needs (the "reserve") are ready again.
func (f *machineFault) becomesWhole(ctx context.Context, within time.Duration) {
	f.until(ctx, "the reserve is whole", within, func() bool { return f.w.Machines.Reserve(ctx).Whole && !f.statusHas(ctx, health.Blocks) })
}

// retry repeats a step for up to 5 s, because it may fail by colliding with a write.
func retry(ctx context.Context, step func() error) (err error) {
	poll(ctx, 5*time.Second, func() bool { err = step(); return err == nil })
	return err
}

func (f *machineFault) stopRedis(ctx context.Context) error {
	f.fallsSick()
	f.target.Signal(machines.UnitRedis, syscall.SIGTERM)
	f.worksWithout(ctx)
	return nil
}

func (f *machineFault) slowDisk(ctx context.Context) error {
	f.fallsSick()
	defer f.treats(ctx, health.SlowDisk)
	return f.target.SlowDisk(f.fault.Delay)
}

func (f *machineFault) starve(ctx context.Context) error {
	f.fallsSick()
	defer inBackground(ctx, func(ctx context.Context) {
		for history.Sleep(ctx, 10*time.Millisecond) == nil {
			f.target.Signal(machines.UnitRedis, syscall.SIGSTOP)
			_ = history.Sleep(ctx, f.delay(390*time.Millisecond))
			f.target.Signal(machines.UnitRedis, syscall.SIGCONT)
		}
	})()
	f.treats(ctx, health.Starved)
	return nil
}

func (f *machineFault) losePackets(ctx context.Context) error {
	f.hitNode(f.target, "")
	f.since = time.Now()
	if err := f.target.LosePackets(ctx); err != nil {
		return err
	}
	var advice health.Trouble
	for range 5 { // no restart is advised while a replica seems to be away
		advice = f.names(ctx, health.SlowNetwork)
		if advice.Cause == "" || advice.Command != "ip -s link" || f.w.Machines.Serving(ctx) != f.target {
			break
		}
	}
	f.follow(ctx, advice)
	f.worksWithout(ctx)
	return nil
}

func (f *machineFault) crashes(ctx context.Context) error {
	f.fallsSick()
	defer inBackground(ctx, func(ctx context.Context) {
		for ok := true; ok; ok = history.Sleep(ctx, 4*time.Second) == nil {
			f.target.Signal(machines.UnitRedis, syscall.SIGKILL)
		}
	})()
	f.treats(ctx, health.Crashes)
	return nil
}

func (f *machineFault) diskFull(ctx context.Context) error {
	f.fallsSick()
	defer f.treats(ctx, health.DiskShort)
	defer f.wait(ctx)
	return retry(ctx, func() error { return f.target.LeaveFree(ctx, 0) })
}

func (f *machineFault) noInodes(ctx context.Context) error {
	f.fallsSick()
	if err := retry(ctx, func() error { return f.target.UseUpInodes(ctx) }); err != nil {
		return err
	}
	if found := f.names(ctx, health.DiskShort); found.Cause != "" && !strings.Contains(found.Text, "inodes") {
		f.wrong("the status does not name the inodes: %s", found.Text)
	}
	return nil
}

func (f *machineFault) readOnly(ctx context.Context) error {
	f.fallsSick()
	defer f.treats(ctx, health.DiskError)
	return retry(ctx, func() error { return f.target.ReadOnly(ctx) })
}

func (f *machineFault) noFile(ctx context.Context) error {
	f.fallsSick()
	defer f.treats(ctx, health.CopyFails)
	defer f.target.Signal(machines.UnitRedis, syscall.SIGTERM) // after each start, Redis needs a full copy of the data
	return f.target.FailRewrites()
}

// restoreClock registers the repair of a machine's clock. The repair also restarts the Sentinel, which would
// otherwise start no failover for 30 s after its clock has jumped ahead.
func (f *machineFault) restoreClock(m *machines.Machine) {
	f.onHeal(func(ctx context.Context) error {
		defer m.Signal(machines.UnitSentinel, syscall.SIGTERM)
		return m.ShiftClock(0, machines.UnitRedis, machines.UnitSentinel)
	})
}

func (f *machineFault) shiftClock(ctx context.Context) error {
	f.fallsSick()
	f.restoreClock(f.target)
	defer f.names(ctx, health.Clock)
	defer f.wait(ctx)
	return f.target.ShiftClock(time.Minute*time.Duration(1-2*f.rand.IntN(2)), machines.UnitRedis, machines.UnitSentinel)
}

func (f *machineFault) blind(ctx context.Context) error {
	f.restoreClock(f.replicas[0])
	err := errors.Join(f.replicas[0].ShiftClock(-time.Hour, machines.UnitSentinel), history.Sleep(ctx, f.fault.For))
	f.since = time.Now()
	defer f.worksWithout(ctx)
	return errors.Join(err, f.powerOff(ctx, f.target))
}

// tilt imitates a stall of all three machines at the worst moment. A Sentinel that has stood still for 2 s enters
// its TILT mode, in which it starts no failover. The master is killed meanwhile, with a reset of its connections,
// so that the replicas lose their links at once.
func (f *machineFault) tilt(ctx context.Context) error {
	for _, m := range f.replicas {
		m.Signal(machines.UnitSentinel, syscall.SIGSTOP)
	}
	f.hitNode(f.master, sigkill)
	f.since = time.Now()
	f.nodeOf(f.master).Kill()
	err := errors.Join(f.master.Kill(), history.Sleep(ctx, f.fault.For))
	for _, m := range f.replicas {
		m.Signal(machines.UnitSentinel, syscall.SIGCONT)
	}
	f.worksWithout(ctx)
	return err
}

func (f *machineFault) fullFailover(ctx context.Context) error {
	limit, err := f.target.Setting(ctx, "maxmemory")
	if err != nil {
		return err
	}
	f.onHeal(func(ctx context.Context) error {
		return retry(ctx, func() error { return f.target.Configure(ctx, "maxmemory", limit) })
	})
	f.fallsSick()
	err = f.target.Do(ctx, "config", "set", "maxmemory", 1)
	f.target.Signal(machines.UnitRedis, syscall.SIGSTOP)
	f.worksWithout(ctx)
	f.target.Signal(machines.UnitRedis, syscall.SIGCONT)
	f.since = time.Now()
	f.until(ctx, "the former master follows", healedWithin, func() bool { return f.target.Follows(ctx) })
	return err
}

func (f *machineFault) loseRight(ctx context.Context) error {
	f.fallsSick()
	if err := f.target.Do(ctx, "acl", "setuser", "kelpie", "-hset"); err != nil {
		return err
	}
	f.follow(ctx, f.names(ctx, health.Rights))
	f.becomesWhole(ctx, healedWithin)
	return nil
}
