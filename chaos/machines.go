package chaos

import (
	"context"
	"path/filepath"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/fault"
	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/rows"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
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
	sick := slices.ContainsFunc(r.plan.Plan, func(f history.Fault) bool {
		kind, _ := fault.Find(f.Kind)
		return slices.Contains(kind.Needs, machines.NeedsSick)
	})
	three, err := machines.Start(ctx, r.group, r.cluster.Hosts(), machines.Options{
		Kelpie: r.Kelpie, Prefix: r.prefix, Sick: sick, Sync: r.plan.Settings.Sync, Backups: r.plan.Settings.Soak, Failed: r.fail,
	})
	if err != nil {
		return runRedis{}, err
	}
	topology := "three machines with confirmed replies"
	if three.HasTLS() {
		topology += " and TLS"
	}
	return runRedis{
		url: three.URL, topology: topology, fsync: "always", dirs: []string{three.Dir},
		machines: three, closers: []func() error{three.Close},
	}, nil
}
