package flows

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestPassesThatRunTogetherMakeOneCallOfEachKind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &gatherer{open: map[callKind]*sharedCall{}}
		g.count(passesAtOnce + 1) // one pass is slow, and never joins
		var calls atomic.Int64
		var passes sync.WaitGroup
		for i := range passesAtOnce {
			passes.Go(func() {
				defer g.count(-1)
				value := i
				share(g, callKind{queue: fmt.Sprint(i % 2)}, &value, func(parts []*int) {
					calls.Add(1)
					for _, part := range parts {
						*part *= 10
					}
				})
				if value != 10*i {
					t.Errorf("pass %d has got the result %d", i, value)
				}
			})
		}
		passes.Wait()
		if calls.Load() != 2 {
			t.Errorf("%d calls to two queues", calls.Load())
		}
	})
}

// Every third flow fails, and half of the results are so large that a look cannot answer for all flows.
func TestFlowsThatShareTheirCallsGetTheirOwnResults(t *testing.T) {
	const count = 200
	c := newChains(t)
	var all []*Flow
	resultOf, fails := map[string]string{}, map[string]bool{}
	for i := range count {
		f := c.start(2)
		all = append(all, f)
		resultOf[f.UID()], fails[f.UID()] = fmt.Sprint(i), i%3 == 0
		if i%2 == 1 {
			resultOf[f.UID()] = strings.Repeat("7", 60_000+i)
		}
	}
	rdb := c.server.Client(t)
	var roundTrips atomic.Int64
	rdb.AddHook(beforeCall(func(context.Context, []redis.Cmder) { roundTrips.Add(1) }))
	runner := NewRunner(testkit.Must(queue.New(rdb, queue.Options{})), func(err error) { testkit.Check(t, err) })
	for range 2 {
		testkit.Must(runner.Settle(t.Context()))
		for _, job := range testkit.Must(c.worker.Fetch(t.Context(), "q", store.Fetch{Want: count})).Claims {
			uid, _, _ := store.FlowOfJob(job.ID)
			var err error
			testkit.Check(t, job.SetResult([]byte(resultOf[uid])))
			if fails[uid] {
				err = store.Discard(fmt.Errorf("failure of %s", uid))
			}
			testkit.Must(c.worker.Fetch(t.Context(), "q", store.Fetch{Settle: []*store.Result{job.Settle("n", err)}}))
		}
	}
	testkit.Must(runner.Settle(t.Context()))
	for _, f := range all {
		testkit.Check(t, f.Refresh(t.Context()))
		jobs, _, err := f.Jobs(t.Context(), "s0", false, 0)
		testkit.Check(t, err)
		hasOwnError := f.State == Failed && strings.Contains(jobs[0].Error, f.UID())
		hasOwnResult := f.State == Completed && string(jobs[0].Result) == resultOf[f.UID()]
		if hasOwnError != fails[f.UID()] || hasOwnResult == fails[f.UID()] {
			t.Errorf("flow %s is %s, with the result %.20q and the error %q", f.UID(), f.State, jobs[0].Result, jobs[0].Error)
		}
	}
	if n := roundTrips.Load(); n > 5*count { // alone, a flow needs about 12
		t.Errorf("%d flows have needed %d round trips", count, n)
	}
}
