package fault

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

var slowReplicaKinds = []Kind{
	sickKind("machine-slow-replica", "one replica syncs in Delay and the others in 2 ms; after For, the master or the quick replica dies", (*machineFault).slowReplica),
}

// worksWithin is the promise about the loss of a machine beside a slow replica.
const worksWithin = 10 * time.Second

func (f *machineFault) slowReplica(ctx context.Context) (err error) {
	slow := f.replicas[1]
	for _, m := range f.w.Machines.All {
		err = errors.Join(err, m.SlowDisk(2*time.Millisecond))
	}
	if err := errors.Join(err, slow.SlowDisk(f.fault.Delay)); err != nil {
		return err
	}
	f.fallsSick()
	check := f.stopsNothing()
	copiesNothing := f.copiesNothing(ctx)
	f.watchLag(ctx, slow)
	check()
	copiesNothing()
	f.since = time.Now()
	err = f.powerOff(ctx, f.target)
	f.until(ctx, "calls are confirmed again", worksWithin, func() bool {
		master := f.w.Machines.Serving(ctx)
		return master != nil && master != f.target
	})
	return errors.Join(err, history.Sleep(ctx, 5*time.Second))
}

// watchLag measures for For how long a replica takes to reach the master, and how often the reserve is whole.
func (f *machineFault) watchLag(ctx context.Context, replica *machines.Machine) {
	var longest time.Duration
	looks, whole := 0, 0
	for ctx.Err() == nil && time.Since(f.since) < f.fault.For && longest <= machines.LongestLag {
		longest = max(longest, replica.LagBehind(ctx, f.master))
		looks++
		if f.w.Machines.Reserve(ctx).Whole {
			whole++
		}
		_ = history.Sleep(ctx, time.Second/2)
	}
	f.note("the longest lag was %.1f s, and the reserve was whole in %d of %d looks; the master has resumed %d links",
		longest.Seconds(), whole, looks, f.master.Info(ctx, "sync_partial_ok"))
	if longest > machines.LongestLag {
		f.wrong("%s has lagged for more than %v", replica.Name, machines.LongestLag)
	}
}

// copiesNothing returns a check that the master has refused no replica that wanted to resume its link.
func (f *machineFault) copiesNothing(ctx context.Context) (check func()) {
	before := f.master.Info(ctx, "sync_partial_err")
	return func() {
		if f.master.Info(ctx, "sync_partial_err") > before {
			f.wrong("a replica has needed a whole copy")
		}
	}
}
