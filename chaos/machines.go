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

// machineStore sets up Redis for the scenarios that test a deployment on three machines. It starts a Redis and a
// Sentinel beside each of the first three nodes, so that one fault can hit all processes of a machine. It also
// gives the nodes an outbox, whose rows become part of the load.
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
