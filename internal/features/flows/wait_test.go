package flows

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestWaitersShareTheirRoundTripsAndReadOnlyStates(t *testing.T) {
	const count, readsEach = 100, 20
	c := newChains(t)
	rdb := c.server.Client(t)
	var roundTrips, states, records atomic.Int64
	rdb.AddHook(beforeCall(func(_ context.Context, cmds []redis.Cmder) {
		if cmds[0].Name() == "hmget" {
			records.Add(1)
		} else if cmds[0].Args()[len(cmds[0].Args())-1] == "state" {
			roundTrips.Add(1)
			states.Add(int64(len(cmds)))
		}
	}))
	client := testkit.Must(queue.New(rdb, queue.Options{}))
	var all []*Flow
	var ids []string // Wait writes to its flow, so only its goroutine may read the flow
	for range count {
		id := c.start(1).ID
		all, ids = append(all, testkit.Must(Get(t.Context(), client, id))), append(ids, id)
	}
	records.Store(0)
	var waiters sync.WaitGroup
	for _, f := range all {
		waiters.Go(func() {
			if err := f.Wait(t.Context()); err != nil || f.State != Completed {
				t.Errorf("the flow is %s after the wait: %v", f.State, err)
			}
		})
	}
	testkit.Eventually(t, "the states are read several times", func() bool { return states.Load() >= readsEach*count })
	if trips, reads := roundTrips.Load(), states.Load(); trips > reads/20 {
		t.Errorf("%d reads of a state have needed %d round trips", reads, trips)
	}
	c.run(func(context.Context, []redis.Cmder) {})
	for _, id := range ids {
		c.complete(testkit.Must(Get(t.Context(), c.client, id)))
	}
	waiters.Wait()
	if n := records.Load(); n != count {
		t.Errorf("%d waiters have read %d records", count, n)
	}
}

func TestAWaitEndsWithItsContextOrItsFlow(t *testing.T) {
	c := newChains(t)
	f, s := c.start(1), store.Of(c.client)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	if err := f.Wait(ended); !errors.Is(err, context.Canceled) {
		t.Errorf("with an ended context: %v", err)
	}
	testkit.Check(t, s.Redis.Del(t.Context(), s.Keys.Flow(f.UID(), "record")).Err())
	if err := f.Wait(t.Context()); !errors.Is(err, jobdata.ErrNoFlow) {
		t.Errorf("without the flow: %v", err)
	}
	pollersMu.Lock()
	defer pollersMu.Unlock()
	if pollers[s] != nil {
		t.Error("the loop goes on without waiters")
	}
}
