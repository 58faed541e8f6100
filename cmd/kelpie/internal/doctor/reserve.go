package doctor

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/redis/health"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
)

// Behind Sentinels, everything can look healthy while a failover is already impossible, for example because both
// replicas are down. The replicas and Sentinels that a failover needs are called the reserve, and the reserve is
// "whole" if none of them is missing. This check of "kelpie doctor" says what the reserve lacks, and whether a
// failover could undo the last writes.

// checkReserve asks all Sentinels, and logs in to each Redis server. It works while there is no master. It reports
// nothing if Redis is not behind Sentinels.
func (d *doctor) checkReserve(ctx context.Context) []finding {
	r := sentinel.HandleOf(d.RDB).Inspect(ctx, d.Prefix)
	if r == nil {
		return nil
	}
	return append(judgeReserve(d.withNodes(ctx, r)), of("confirmation", judgeConfirmation(r.Confirmed))...)
}

// withNodes adds the troubles of the Kelpie nodes to the reserve of an installation of "kelpie machines". It
// returns r unchanged if the nodes cannot be read from the master within 2 seconds.
func (d *doctor) withNodes(ctx context.Context, r *sentinel.Reserve) *sentinel.Reserve {
	if r.Machines == nil || d.client == nil {
		return r
	}
	ctx, cancel := context.WithTimeout(sentinel.Unconfirmed(ctx), 2*time.Second)
	defer cancel()
	nodes, err := overview.ReadNodes(ctx, d.client)
	if err != nil {
		return r
	}
	return overview.WithNodes(r, nodes)
}

func judgeReserve(r *sentinel.Reserve) []finding {
	all := []finding{fine("whole: %s", r.Summary())}
	if !r.Whole {
		all[0] = warn(overview.AdviceReserve(r), "not whole: %s", strings.Join(r.Lacks, "; "))
	}
	for _, m := range r.Machines {
		for _, t := range m.Troubles {
			if t.Level != health.Blocks {
				all = append(all, of("machines", warn(t.Remedy(), "%s", m.Describe(t)))...)
			}
		}
	}
	if r.Machines != nil {
		return append(all, of("servers", fine("%s", overview.DescribeMachines(r.Machines)))...)
	}
	var healthy []string
	for _, i := range r.Instances {
		switch {
		case i.Trouble == "":
			healthy = append(healthy, i.String())
		case !slices.Contains(r.Lacks, i.String()):
			all = append(all, of("servers", warn("look at its log", "%s", i))...)
		}
	}
	if healthy != nil {
		all = append(all, of("servers", fine("%s", strings.Join(healthy, ", ")))...)
	}
	return all
}

func judgeConfirmation(confirmed bool) finding {
	if !confirmed {
		return fine("off, since the name of the master does not end in -confirmed: a failover may undo the last writes")
	}
	return fine("each reply waits until a failover cannot undo it")
}
