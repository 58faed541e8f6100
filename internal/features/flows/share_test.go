package flows

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestPassesThatRunTogetherMakeOneCallOfEachKind(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		g := &gatherer{patience: gatherFor, open: map[callKind]*sharedCall{}}
		g.count(passesAtOnce + 1) // one pass is slow, and never joins
		var calls atomic.Int64
		var passes sync.WaitGroup
		for i := range passesAtOnce {
			passes.Go(func() {
				defer g.count(-1)
				value := i
				share(g, callKind{queue: fmt.Sprint(i % 2)}, load{}, &value, func(parts []*int) {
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
		for _, job := range testkit.Must(c.worker.Fetch(t.Context(), "q", jobrun.Fetch{Want: count})).Claims {
			uid, _, _ := jobdata.FlowOfJob(job.ID)
			var err error
			testkit.Check(t, job.SetResult([]byte(resultOf[uid])))
			if fails[uid] {
				err = jobrun.Discard(fmt.Errorf("failure of %s", uid))
			}
			testkit.Must(c.worker.Fetch(t.Context(), "q", jobrun.Fetch{Settle: []*jobrun.Result{job.Settle("n", err)}}))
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

func TestASharedCallStaysWithinItsLimits(t *testing.T) {
	t.Parallel()
	for _, each := range []load{{args: 48}, {bytes: maxSharedBytes}} {
		synctest.Test(t, func(t *testing.T) {
			g := &gatherer{patience: gatherFor, open: map[callKind]*sharedCall{}}
			g.count(passesAtOnce)
			var sent atomic.Int64
			var passes sync.WaitGroup
			for i := range passesAtOnce {
				passes.Go(func() {
					defer g.count(-1)
					share(g, callKind{}, each, &i, func(parts []*int) {
						sent.Add(int64(len(parts)))
						if n := len(parts); n*each.args > maxSharedArgs || n*each.bytes > store.MaxBatchBytes {
							t.Errorf("a call has %d parts of %+v", n, each)
						}
					})
				})
			}
			passes.Wait()
			if sent.Load() != passesAtOnce {
				t.Errorf("%d parts were sent", sent.Load())
			}
		})
	}
}

// saveTogether saves the flows in one call, each with its next pass at the time 1.
func saveTogether(t *testing.T, c *chains, all []*Flow) (saved []bool, errs []error) {
	saved, errs = make([]bool, len(all)), make([]error, len(all))
	runner := NewRunner(c.client, nil)
	runner.calls.patience = time.Hour
	runner.calls.count(len(all))
	var saves sync.WaitGroup
	for i, f := range all {
		saves.Go(func() {
			defer runner.calls.count(-1)
			f.record.runner = runner
			completion := flowrules.Write{Verb: flowrules.Complete, Job: flowrules.Job{Completed: true, Data: f.ID}}
			saved[i], errs[i] = f.record.save(t.Context(), []flowrules.Write{completion}, nil, 1)
		})
	}
	saves.Wait()
	return saved, errs
}

func TestAChangedOrDamagedFlowDoesNotAffectTheOthersInItsSave(t *testing.T) {
	for name, tt := range map[string]struct {
		spoil     func(ctx context.Context, s *store.Store, uid string) error
		wantError bool
	}{
		"changed": {func(ctx context.Context, s *store.Store, uid string) error {
			return s.Redis.HSet(ctx, s.Keys.Flow(uid, "record"), "revision", "other").Err()
		}, false},
		"damaged": {func(ctx context.Context, s *store.Store, uid string) error {
			return s.Redis.HSet(ctx, s.Keys.Flow(uid, "failures"), "no", "sorted set").Err()
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newChains(t)
			s, all := store.Of(c.client), []*Flow{c.start(1), c.start(1), c.start(1)}
			for _, f := range all {
				testkit.Check(t, f.Refresh(t.Context()))
			}
			testkit.Check(t, tt.spoil(t.Context(), s, all[1].UID()))
			saved, errs := saveTogether(t, c, all)
			for i, f := range all {
				entry := s.Redis.HGet(t.Context(), s.Keys.Flow(f.UID(), "entries"), "0").Val()
				due := s.Redis.ZScore(t.Context(), s.Keys.Flow("", "due"), f.UID()).Val()
				isHealthy := i != 1
				if saved[i] != isHealthy || (entry == "c\n"+f.ID) != isHealthy || (due == 1) != isHealthy {
					t.Errorf("flow %d: saved %v, with the entry %q and the next pass at %v", i, saved[i], entry, due)
				}
				if wantError := tt.wantError && !isHealthy; (errs[i] != nil) != wantError {
					t.Errorf("flow %d: %v", i, errs[i])
				}
			}
		})
	}
}

func TestAStepOfASmallFlowCostsFewCommands(t *testing.T) {
	const count, steps = 500, 3
	c := newChains(t)
	rdb, runner := c.server.Client(t), NewRunner(c.client, func(err error) { testkit.Check(t, err) })
	runner.calls.patience = time.Hour // a busy machine must not separate the passes
	for range count {
		c.start(steps)
	}
	var commands int64
	for range steps + 1 {
		before := stat(rdb, "total_commands_processed")
		testkit.Must(runner.Settle(t.Context()))
		commands += stat(rdb, "total_commands_processed") - before
		var results []*jobrun.Result
		for _, job := range testkit.Must(c.worker.Fetch(t.Context(), "q", jobrun.Fetch{Want: count})).Claims {
			results = append(results, job.Settle("n", nil))
		}
		testkit.Must(c.worker.Fetch(t.Context(), "q", jobrun.Fetch{Settle: results}))
	}
	completed := rdb.ZCard(t.Context(), store.Of(c.client).Keys.Flow("", "completed")).Val()
	if each := float64(commands) / (count * steps); each > 21 || completed != count {
		t.Errorf("%d flows have completed, and the sweeper has needed %.1f commands for a step", completed, each)
	}
}
