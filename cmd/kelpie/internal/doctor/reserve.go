package doctor

import (
	"context"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/overview"
	"github.com/kelpiehq/kelpie/internal/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// confirmsSince is the first minor format whose nodes confirm replies.
const confirmsSince = 6

// checkReserve asks all Sentinels, and logs in to each server. It needs no master.
func (d *doctor) checkReserve(ctx context.Context) []finding {
	r := sentinel.HandleOf(d.RDB).Inspect(ctx)
	if r == nil {
		return nil
	}
	return append(judgeReserve(r), of("confirmation", judgeConfirmation(r.Confirmed, d.nodes))...)
}

func judgeReserve(r *sentinel.Reserve) []finding {
	all := []finding{fine("whole: %s", r.Summary())}
	if !r.Whole {
		all[0] = warn(overview.AdviceReserve(r), "not whole: %s", strings.Join(r.Lacks, "; "))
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

func judgeConfirmation(confirmed bool, nodes []queue.NodeInfo) finding {
	if !confirmed {
		return fine("off, since the name of the master does not end in -confirmed: a failover may undo the last writes")
	}
	var old []string
	for _, n := range nodes {
		if store.IsOlderNode(n.MinorFormat, n.Workers, confirmsSince) {
			old = append(old, n.Name)
		}
	}
	if old != nil {
		return warn("upgrade them, and all Go programs that enqueue", "nodes before 1.6 do not wait for replicas, so a failover may undo their work: %s", cli.FirstOf(old))
	}
	return fine("each reply waits until a failover cannot undo it")
}
