package chaos

import (
	"context"
	"path/filepath"

	"github.com/kelpiehq/kelpie/chaos/internal/machines"
	"github.com/kelpiehq/kelpie/chaos/internal/rows"
)

// machineStore starts Redis and a Sentinel beside each of the first three nodes, and gives the
// nodes an outbox.
func machineStore(ctx context.Context, r *run) (runRedis, error) {
	var err error
	if r.outbox, err = rows.Open(ctx, filepath.Join(r.Dir, "outbox.db")); err != nil {
		return runRedis{}, err
	}
	r.closers = append(r.closers, r.outbox.Close)
	r.cluster.Extend("", []string{"--outbox", r.outbox.URL})
	three, err := machines.Start(ctx, r.group, r.cluster.Hosts(), r.fail)
	if err != nil {
		return runRedis{}, err
	}
	return runRedis{
		url: three.URL, topology: "three machines with confirmed replies", fsync: "always", dirs: []string{three.Dir},
		machines: three, closers: []func() error{three.Close},
	}, nil
}
