package doctor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// On a Redis Cluster, each master has its own settings, memory and clock, and one badly configured master is enough
// to lose jobs. So "kelpie doctor" checks persistence, memory, replication, connections and latency on every
// master, with the code for a single Redis in redis.go. It also checks what only a cluster can get wrong: hash
// slots without a master, clocks that disagree, and one master that carries most of the load.

// masterReport is what the checks have found on one master of a Redis Cluster.
type masterReport struct {
	found []finding
	ahead time.Duration // how far the master's clock is ahead of this machine's clock
}

// checkMasters examines each master. A finding that several masters share is printed once, with their addresses or
// with "each master".
func (d *doctor) checkMasters(ctx context.Context) (all []finding) {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout-checkGrace)
	defer cancel()
	masters, err := store.OnMasters(ctx, store.Of(d.client), func(m *store.Store) (masterReport, error) { return d.examineMaster(ctx, m) })
	if err != nil {
		return []finding{errorFinding(d.Explain(err))}
	}
	slots, clocks, where := 0, []time.Duration(nil), map[finding][]string{}
	var found []finding
	for _, m := range masters {
		if slots += m.Slots; errors.Is(m.Err, queue.ErrRefused) {
			all = append(all, bad(cli.ExitRefused, "each server of a cluster has its own users", "%s refuses: %s", m.Addr, connect.RedisMessage(m.Err)))
		} else if m.Err != nil {
			all = append(all, bad(cli.CodeOf(d.Explain(m.Err)), overview.AdviceMaster, "%s cannot be used: %s", m.Addr, connect.RedisMessage(m.Err)))
		} else {
			clocks = append(clocks, m.Value.ahead)
		}
		for _, f := range m.Value.found {
			if where[f] = append(where[f], m.Addr); len(where[f]) == 1 {
				found = append(found, f)
			}
		}
	}
	if slots < rediscluster.Slots {
		all = append(all, bad(cli.ExitFailed, "redis-cli --cluster fix HOST:PORT", "%d slots have no master: their queues take no jobs", rediscluster.Slots-slots))
	} else if all == nil {
		all = append(all, fine("%d answer, and they have all slots", len(masters)))
	}
	slices.SortStableFunc(found, func(a, b finding) int { return cmp.Compare(a.Check, b.Check) })
	for _, f := range found {
		who := "each master"
		if len(where[f]) < len(masters) {
			who = cli.FirstOf(where[f])
		}
		f.Found = who + ": " + f.Found
		all = append(all, f)
	}
	showsMemoryError := slices.ContainsFunc(found, func(f finding) bool { return f.Check == "memory" && f.Status == statusError })
	allAnswer := len(clocks) == len(masters)
	// INFO may not show the memory limit, so ask whether writes still work.
	if !showsMemoryError && allAnswer && errors.Is(store.Of(d.client).CheckWrites(ctx), queue.ErrFull) {
		all = append(all, of("memory", bad(cli.ExitFailed, adviceMoreMemory, "a master is full, and its queues take no new jobs"))...)
	}
	return append(all, of("clock", judgeMasterClocks(clocks)...)...)
}

func (d *doctor) examineMaster(ctx context.Context, m *store.Store) (r masterReport, err error) {
	one := &doctor{}
	if one.server, err = m.Server(ctx); err != nil {
		return r, err
	}
	if one.info, err = m.Info(ctx); err != nil {
		return r, err
	}
	latency, ahead, err := measureTimes(ctx, m)
	if err != nil {
		return r, err
	}
	one.RDB = m.Redis
	replication := one.checkReplication(ctx)
	if one.server.Replicas == 0 && replication[0].Status == statusOK {
		replication[0] = warn("redis-cli --cluster add-node NEW:PORT HOST:PORT --cluster-slave; on a managed service add a replica in its console",
			"no replica, so its queues stop while it is away")
	}
	const coverage = "cluster-require-full-coverage"
	return masterReport{ahead: ahead, found: slices.Concat(
		of("coverage", judgeCoverage(m.Redis.ConfigGet(ctx, coverage).Val()[coverage])),
		of("persistence", judgePersistence(one.server, one.info)...),
		of("memory", judgeMemory(one.server, one.info, false, d.Config.AllowEviction || d.Config.AllowJobLoss)...),
		of("replication", replication...),
		of("connections", judgeConnections(one.info, neededConnections(d.nodes, true))...),
		of("latency", latency),
	)}, nil
}

func judgeCoverage(required string) finding {
	switch required {
	case "no":
		return fine("it goes on while another master is away")
	case "":
		return warn(askElsewhere, "cluster-require-full-coverage should be no, but it cannot be seen, because Redis refuses CONFIG GET")
	}
	return warn("redis-cli CONFIG SET cluster-require-full-coverage no, then CONFIG REWRITE, on each server", "it stops while any other master is away")
}

func judgeMasterClocks(ahead []time.Duration) []finding {
	if len(ahead) == 0 {
		return nil
	}
	if apart := slices.Max(ahead) - slices.Min(ahead); apart >= time.Second {
		return []finding{warn("set the clocks by NTP: due times shift by that much when a queue moves to another master", "the clocks of the masters are %s apart", brief(apart))}
	}
	return []finding{judgeClock(ahead[0])}
}

// judgeLoad lists the queues and the load of each master. It warns of a master that does not answer, or is "hot"
// because it carries too large a share of the jobs.
func judgeLoad(masters []overview.Master) (all []finding) {
	for _, m := range masters {
		has := fmt.Sprintf("%s jobs a minute (%d %%); queues: %s", cli.FormatCount(m.Jobs), m.Share, cmp.Or(cli.FirstOf(m.Queues), "none"))
		switch {
		case m.Away:
			all = append(all, warn("", "%s does not answer; queues: %s", m.Addr, cmp.Or(cli.FirstOf(m.Queues), "none")))
		case m.Hot:
			all = append(all, warn("if its CPU is short: "+m.Advice, "%s is hot: %s", m.Addr, has))
		default:
			all = append(all, fine("%s: %s", m.Addr, has))
		}
	}
	return all
}
