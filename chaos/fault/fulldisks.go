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
	"github.com/kelpiehq/kelpie/internal/lab/machines"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/queue"
)

// Kelpie can run on three machines, where a program beside each Redis, the keeper, watches the disk. When the disks
// are nearly full, the master's keeper "brakes": Redis then refuses new jobs, so that the stored jobs can still run
// or be purged.
//
// These faults test that. They fill all three disks with large jobs, and check that a warning comes before the
// first refusal. While the disks are full, they either kill the keeper or cut the power. At the end they purge the
// jobs, and check that Redis accepts new jobs again.

var fullDiskKinds = []Kind{
	fullDisks("machine-disks-fill", "rewrites begin, a keeper is killed", (*fullFault).whileBraking),
	fullDisks("machine-power-full", "all lose their power", (*fullFault).restart),
}

// fullFault fills the disks with "ballast" jobs. These jobs are in a namespace of their own, so that the judge does
// not see them.
type fullFault struct {
	*machineFault
	ballast *queue.Client
}

// fullDisks returns a kind of fault that fills the disks, calls the function "meanwhile", and then purges the jobs.
func fullDisks(name, says string, meanwhile func(*fullFault, context.Context) error) Kind {
	return sickKind(name, "jobs fill all three disks, "+says+", and the jobs are purged", func(m *machineFault, ctx context.Context) error {
		ballast, err := m.w.Machines.Client("ballast")
		if err != nil {
			return err
		}
		defer ballast.Close()
		f := &fullFault{m, ballast}
		if full, err := f.fill(ctx); !full {
			return err
		}
		if err := meanwhile(f, ctx); err != nil {
			return err
		}
		for _, failed := range ballast.Purge(ctx, queue.DefaultQueue) {
			err = errors.Join(err, failed)
		}
		f.since = time.Now()
		f.until(ctx, "the purge has ended the refusals", namedWithin, func() bool { return f.enqueue(ctx, nil) == nil })
		return err
	})
}

func (f *fullFault) enqueue(ctx context.Context, payload []byte) error {
	_, err := f.ballast.Enqueue(ctx, queue.Request{Kind: "ballast", Payload: fmt.Appendf(nil, `"%x"`, payload)})
	return err
}

func (f *fullFault) isRefused(ctx context.Context) bool {
	return errors.Is(f.enqueue(ctx, nil), queue.ErrFull)
}

func ballastPayload() []byte {
	payload := make([]byte, 300<<10)
	_, _ = rand.Read(payload) // it never fails
	return payload
}

// fill enqueues ballast until Redis refuses new jobs, and reports whether that has happened. It records a broken
// promise if no problem was shown before the first refusal.
func (f *fullFault) fill(ctx context.Context) (full bool, err error) {
	const free = 580 << 20
	for _, m := range f.w.Machines.All {
		err = errors.Join(err, m.LeaveFree(ctx, free), m.Do(ctx, "config", "set", "rdbcompression", "no"))
	}
	if err != nil {
		return false, err
	}
	f.fallsSick()
	defer f.stopsNothing()()
	payload, wasWarned := ballastPayload(), false
	full = f.until(ctx, "new jobs are refused", 3*time.Minute, func() bool {
		for range 10 {
			_ = f.enqueue(ctx, payload) // isRefused checks for a refusal below
		}
		wasWarned = wasWarned || f.statusHas(ctx, health.Problem) && !f.isRefused(ctx)
		// Ask twice, because Redis may refuse jobs for a moment when a rewrite of its append-only file ends.
		return f.isRefused(ctx) && history.Sleep(ctx, 3*time.Second) == nil && f.isRefused(ctx)
	})
	if full && !wasWarned {
		f.wrong("no problem came before new jobs were refused")
	}
	return full, nil
}

// whileBraking starts rewrites of the append-only files, for which the disks have no room, and kills the keeper
// that brakes. The refusals must end with that keeper, and the next keeper must begin them again. Automatic
// rewrites are turned off, as if the files had not yet doubled in size.
func (f *fullFault) whileBraking(ctx context.Context) (err error) {
	defer f.stopsNothing()()
	for _, m := range f.w.Machines.All {
		_ = m.Do(ctx, "bgrewriteaof") // Redis refuses this if a rewrite is running
		err = errors.Join(err, m.Do(ctx, "config", "set", "auto-aof-rewrite-percentage", 0))
	}
	// Keep the keeper from restarting, so that its death alone must end the refusals. A new keeper would end them
	// too, until it has heard about the other disks.
	err = errors.Join(err, history.Sleep(ctx, 5*time.Second), f.master.Hold(machines.UnitKeeper, true))
	f.since = time.Now()
	f.master.Signal(machines.UnitKeeper, syscall.SIGKILL)
	f.until(ctx, "the keeper's death has ended the refusals", 10*time.Second, func() bool { return !f.isRefused(ctx) })
	err = errors.Join(err, f.master.Hold(machines.UnitKeeper, false))
	payload := ballastPayload()
	f.until(ctx, "the next keeper refuses new jobs", healedWithin, func() bool {
		return errors.Is(f.enqueue(ctx, payload), queue.ErrFull) // a rewrite may have freed some room
	})
	return err
}

// restart cuts the power of all machines, and boots them. The replicas then need a full copy from the master, which
// does not fit on the disk beside their old files. One of them must get its copy nevertheless.
func (f *fullFault) restart(ctx context.Context) error {
	err := f.powerOffAll(ctx)
	for _, m := range f.w.Machines.All {
		err = errors.Join(err, m.Boot(ctx), f.nodeOf(m).Start(ctx))
	}
	f.since = time.Now()
	isReady := func(m health.Machine) bool {
		return m.Redis == "replica" && !slices.ContainsFunc(m.Troubles, func(t health.Trouble) bool { return t.Level == health.Blocks })
	}
	f.until(ctx, "a replica has the data on its disk", afterPowerCutIn, func() bool {
		_ = history.Sleep(ctx, time.Second)
		return slices.ContainsFunc(f.w.Machines.Reserve(ctx).Machines, isReady) && f.w.Machines.Serving(ctx) != nil
	})
	return err
}
