package chaos

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
)

// Real disks differ, and a replica with a slower disk than its master could fall further and further behind. A soak
// on three machines therefore keeps one replica's disk at 6 ms per sync, while the others take 2 ms. Between the
// faults it measures that replica's lag every 2 s, and the judge checks that the lag stays small.

const (
	slowerSync = 6 * time.Millisecond // this is no fault: such a replica must keep up with a master of 2 ms
	lagEvery   = 2 * time.Second
)

// slowerReplica keeps the disk of one replica slower than the others. It changes disks only between two faults,
// because a fault may have made a disk sick on purpose.
type slowerReplica struct {
	*run
	slower *machines.Machine
	lags   *history.Writer
}

// injectBesideSlowerReplica does the planned faults one after the other, and measures the lag between them.
func (r *run) injectBesideSlowerReplica(ctx context.Context) error {
	lags, err := history.Append(filepath.Join(r.Dir, evidence.LagsFile))
	if err != nil {
		return err
	}
	defer lags.Close()
	s := &slowerReplica{run: r, lags: lags}
	for _, f := range r.plan.Plan {
		if err := s.watch(ctx, r.begin.Add(f.At)); err != nil {
			return err
		}
		if err := r.inject(ctx, f); err != nil {
			return err
		}
	}
	return s.watch(ctx, r.begin.Add(r.plan.Settings.Duration))
}

// watch waits until the cluster is ready for a failover, and then measures the lag until the given time, but at
// least once.
func (s *slowerReplica) watch(ctx context.Context, until time.Time) error {
	master, replicas, err := s.store.machines.WaitWhole(ctx)
	if err == nil && !slices.Contains(replicas, s.slower) { // none is chosen yet, or a failover has made it the master
		s.slower = replicas[0]
		err = errors.Join(master.SetHealthySync(s.plan.Settings.Sync), s.slower.SetHealthySync(slowerSync))
	}
	for err == nil {
		lag := evidence.Lag{T: history.Now(), Replica: s.slower.Name}
		lag.Took = s.slower.LagBehind(ctx, master).Microseconds()
		err = s.lags.Write(lag)
		if time.Until(until) < lagEvery || history.Sleep(ctx, lagEvery) != nil {
			break
		}
	}
	return err
}
