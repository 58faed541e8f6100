package node

import (
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// Each case has its own prefix, so one failover serves all.
func TestAFailoverIsALossOnlyIfJobsChange(t *testing.T) {
	servers := startSentinels(t, "redis")
	ctx, later := t.Context(), queue.Request{Kind: "work", JobOptions: queue.JobOptions{Delay: time.Hour}}
	watch := func(prefix string) *lossWatchers {
		w := watchForLosses(testClusterAt(t, servers.URL(), prefix))
		testkit.Must(w.client.Enqueue(ctx, later))
		w.expect("at first", 1, 0, 0)
		return w
	}
	idle, worked, wrote, direct := watch("idle"), watch("worked"), watch("wrote"), watch("direct")

	worked.do(work{})
	eventually(t, patience, "the job has run", func() bool { return worked.completed() == 1 })
	testkit.Must(testkit.Must(wrote.both[0].Client()).Enqueue(ctx, later))
	_, addrs, _ := redisurl.Endpoints(servers.URL())
	first := redis.NewSentinelClient(&redis.Options{Addr: addrs[0]})
	defer first.Close()
	eventually(t, patience, "the failover begins", func() bool { return first.Failover(ctx, "mymaster").Err() == nil })

	isRecorded := func(w *lossWatchers) bool { all, _ := store.Of(w.client).Losses(ctx); return len(all) == 1 }
	eventually(t, patience, "a steady producer raises the problem", func() bool {
		_, _ = direct.client.Enqueue(ctx, later) // it may fail in the failover
		return isRecorded(direct)
	})
	eventually(t, patience, "an exchange raises it", func() bool { return isRecorded(worked) })
	eventually(t, patience, "the client of a node raises it", func() bool { return isRecorded(wrote) })
	eventually(t, patience, "idle nodes only log", func() bool { return strings.Count(idle.log.String(), "no job was seen to change") == 2 })
	idle.expect("after the failover", 1, 0, 0)

	key := store.Of(idle.client).Keys.Shared("markers")
	markers := idle.rdb.ZRangeWithScores(ctx, key, 0, -1).Val()
	idle.expect("before the step back", 1, 0, 0)
	testkit.Check(t, idle.rdb.ZAdd(ctx, key, markers...).Err())
	idle.expect("after a step back of the same master", 1, 1, 1)
}
