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

var fullDiskKinds = []Kind{
	fullDisks("machine-disks-fill", "rewrites begin, a keeper is killed", (*fullFault).whileBraking),
	fullDisks("machine-power-full", "all lose their power", (*fullFault).restart),
}

// fullFault fills the disks with jobs in a namespace that the judge does not see.
type fullFault struct {
	*machineFault
	ballast *queue.Client
}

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

// fill reports whether new jobs are refused in the end.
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
			_ = f.enqueue(ctx, payload) // isRefused tells
		}
		wasWarned = wasWarned || f.statusHas(ctx, health.Problem) && !f.isRefused(ctx)
		return f.isRefused(ctx) && history.Sleep(ctx, 3*time.Second) == nil && f.isRefused(ctx) // the end of a rewrite may brake for a moment
	})
	if full && !wasWarned {
		f.wrong("no problem came before new jobs were refused")
	}
	return full, nil
}

// whileBraking starts rewrites that cannot fit, and kills the keeper that brakes. Redis then begins
// no rewrite of its own, as if its file had not doubled yet.
func (f *fullFault) whileBraking(ctx context.Context) (err error) {
	defer f.stopsNothing()()
	for _, m := range f.w.Machines.All {
		_ = m.Do(ctx, "bgrewriteaof") // it is refused while one runs
		err = errors.Join(err, m.Do(ctx, "config", "set", "auto-aof-rewrite-percentage", 0))
	}
	// The next keeper would end the refusals too, until it has heard of the other disks.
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

// restart cuts the power. The replicas then need a copy that does not fit beside their files.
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
