package chaos

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// A run on three machines limits how long work may pause after a fault. But the machines are simulated on one
// computer, and if that computer stalls, they all stand still through no fault of Kelpie. So the run measures such
// stalls and records them. If a pause was too long during a stall, the verdict is UNKNOWN and not FAIL.

const (
	probeEvery = 250 * time.Millisecond
	// shortestStall is the shortest stall that is recorded. A Sentinel that has stood still for 2 s starts no
	// failover for a while (its TILT mode). It syncs its file twice during an election, so two syncs of 1 s can be
	// enough.
	shortestStall = time.Second
)

// recordStalls notes when the computer that runs the test stands still, until ctx ends. It sleeps
// and syncs a file beside the data of the machines, which no fault touches. If such a round takes
// too long, the computer lacks CPU time or its disk is overloaded.
func (r *run) recordStalls(ctx context.Context) error {
	stalls, err := history.Append(filepath.Join(r.Dir, evidence.StallsFile))
	if err != nil {
		return err
	}
	defer stalls.Close()
	probe, err := os.Create(filepath.Join(r.store.machines.Dir, "probe"))
	if err != nil {
		return err
	}
	defer probe.Close()
	for {
		start := history.Now()
		if history.Sleep(ctx, probeEvery) != nil {
			return nil
		}
		_, err := probe.WriteString(".")
		if err = errors.Join(err, probe.Sync()); err != nil {
			return err
		}
		took := history.Now() - start - probeEvery.Microseconds()
		if took < shortestStall.Microseconds() {
			continue
		}
		if err := stalls.Write(evidence.Stall{T: start, Took: took}); err != nil {
			return err
		}
	}
}
