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

const (
	slowerSync = 6 * time.Millisecond // such a replica must keep up with a master of 2 ms, so it is no fault
	lagEvery   = 2 * time.Second
)

// slowerReplica keeps the disk of one replica slower than the others during a soak. It acts only between
// two faults, since a fault may have made a disk sick.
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

// watch waits for a whole reserve, and measures the lag at least once.
func (s *slowerReplica) watch(ctx context.Context, until time.Time) error {
	master, replicas, err := s.store.machines.WaitWhole(ctx)
	if err == nil && !slices.Contains(replicas, s.slower) { // a failover has chosen it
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
