package fault

import (
	"context"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
)

// A Redis Cluster spreads Kelpie's queues over several shards, each a master with a replica. These faults hit one
// shard: they kill its master, freeze it, or move a queue's hash slot to another master. Each fault also records
// which queues are on other shards, so that the judge can check that those queues kept working.

// shardKinds break the shard of a Redis Cluster that stores Fault.Queue.
var shardKinds = []Kind{
	shardKind("master-kill", "kill -9 of a master whose replica lacks the writes of the last Delay (default 500 ms); it comes back as a replica", killMaster),
	shardKind("shard-pause", "a master and its replica stand still for For (SIGSTOP)", pauseShard),
	shardKind("slot-move", "the slot of Queue moves to another master, and its keys are on both for For", moveSlot),
}

// shardKind returns a kind that looks up the shard, and passes it to inject with a prepared Hit event. inject
// records that event at the moment of the hit.
func shardKind(name, says string, inject func(context.Context, *injection, redisserver.Shard, history.FaultEvent) error) Kind {
	k := redisKind(name, says, func(ctx context.Context, i *injection) error {
		shard, err := i.w.Cluster.ShardOf(ctx, i.fault.Queue)
		if err != nil {
			return err
		}
		hit := history.FaultEvent{Phase: history.Hit, Target: "{" + i.fault.Queue + "}"}
		for _, q := range i.w.Settings.Queues {
			if master, err := i.w.Cluster.MasterOf(ctx, q); err != nil {
				return err
			} else if master != shard.Master {
				hit.Spared = append(hit.Spared, q)
			}
		}
		return inject(ctx, i, shard, hit)
	})
	k.Needs = []string{Shards}
	return k
}

func killMaster(ctx context.Context, i *injection, s redisserver.Shard, hit history.FaultEvent) error {
	i.onHeal(s.Rejoin)
	if err := s.StopReplication(ctx); err != nil {
		return err
	}
	_ = history.Sleep(ctx, i.delay(500*time.Millisecond))
	i.record(hit)
	s.Master.Kill()
	return nil
}

func pauseShard(ctx context.Context, i *injection, s redisserver.Shard, hit history.FaultEvent) error {
	i.onHeal(s.Resume)
	i.record(hit)
	s.Pause()
	i.wait(ctx)
	return nil
}

func moveSlot(ctx context.Context, i *injection, s redisserver.Shard, hit history.FaultEvent) (err error) {
	to := s.Master
	for to == s.Master {
		if to, err = i.w.Cluster.MasterOf(ctx, strconv.Itoa(i.rand.Int())); err != nil {
			return err
		}
	}
	i.record(hit)
	if err = i.w.Cluster.MoveSlot(context.WithoutCancel(ctx), i.fault.Queue, to, func() { i.wait(ctx) }); err != nil {
		i.problem("the slot has not moved: " + err.Error())
	}
	return err
}
