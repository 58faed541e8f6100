package fault

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// Three machines rarely have equally fast disks. A replica whose disk is a little slower than the master's must
// still keep up under load, because after the loss of another machine every confirmed write depends on it. This
// fault slows one replica's disk, and checks that its lag stays within 2 s, that it needs no full copy of the data,
// and that no Redis is stopped. It then powers off one of the two quicker machines, and checks that work goes on
// within 10 s.

var slowReplicaKinds = []Kind{
	sickKind("machine-slow-replica", "one replica syncs in Delay and the others in 2 ms; after For, the master or the quick replica dies", (*machineFault).slowReplica),
}

// worksWithin is how soon calls must be confirmed again after one of the quicker machines is lost.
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

// watchLag measures the replica's lag behind the master for the time For, and records a broken promise if the lag
// is too long. It also notes how often the cluster was ready for a failover.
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

// copiesNothing returns a function that checks that no replica has needed a full copy of the data since this call.
// Redis counts each such case as a refused partial resynchronization.
func (f *machineFault) copiesNothing(ctx context.Context) (check func()) {
	before := f.master.Info(ctx, "sync_partial_err")
	return func() {
		if f.master.Info(ctx, "sync_partial_err") > before {
			f.wrong("a replica has needed a whole copy")
		}
	}
}
