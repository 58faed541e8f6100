package flows

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// stat returns a counter of the section "stats" of INFO.
func stat(rdb *redis.Client, name string) int64 {
	return store.ParseInt(rdb.InfoMap(background, "stats").Item("Stats", name))
}

func TestWaitingFlowsCostFewCommands(t *testing.T) {
	const count = 300
	c := newChains(t)
	for range count {
		c.start(2)
	}
	rdb, runner := c.server.Client(t), NewRunner(c.client, nil)
	testkit.Must(runner.Settle(t.Context()))
	first := rdb.ZRangeWithScores(t.Context(), c.client.Store().Keys.Flow("", "due"), 0, 0).Val()[0]
	if pause := time.Until(time.UnixMilli(int64(first.Score))); pause < time.Hour {
		t.Errorf("a flow gets its next pass in %v", pause)
	}
	for i := range 2 * count { // the usual queue has more completed jobs than the watch has jobs to check
		rdb.ZAdd(t.Context(), c.client.Store().Keys.Of("q", "completed"), redis.Z{Member: i})
	}
	before := stat(rdb, "total_commands_processed")
	testkit.Check(t, runner.Walk(t.Context(), true, func(uid string) { t.Errorf("flow %s needs a scan", uid) }))
	each := float64(stat(rdb, "total_commands_processed")-before) / count
	if eachMinute := each * float64(time.Minute) / float64(watchEvery); eachMinute > 5 {
		t.Errorf("a flow costs %.1f commands a minute, want at most 5", eachMinute)
	}
}

func TestAScanReadsOnlyThePayloadsOfMissingJobs(t *testing.T) {
	const jobs, size = 600, 10_000
	c := newChains(t)
	d := testkit.Must(NewDraft(c.client, "", 0))
	testkit.Check(t, d.Step(t.Context(), Definition{Name: "a", Batch: true, Request: queue.Request{Kind: "k", JobOptions: queue.JobOptions{Queue: "q"}}}))
	for range jobs {
		testkit.Check(t, d.Job(t.Context(), "a", []byte(strings.Repeat("x", size))))
	}
	f, runner, rdb := testkit.Must(d.Start(t.Context())), NewRunner(c.client, nil), c.server.Client(t)
	scan := func() {
		runner.ends.add(f.UID(), ScanHint)
		testkit.Must(runner.Settle(t.Context()))
	}
	scan()
	before := stat(rdb, "total_net_output_bytes")
	scan()
	if sent := stat(rdb, "total_net_output_bytes") - before; sent > jobs*size/50 {
		t.Errorf("a scan makes Redis send %d bytes for payloads of %d bytes", sent, jobs*size)
	}

	keys := c.client.Store().Keys
	testkit.Check(t, rdb.Del(t.Context(), keys.Of("q", "jobs"), keys.Of("q", "fifo")).Err())
	scan() // the payloads of a page are too large for one pass
	bodies := rdb.HVals(t.Context(), keys.Of("q", "jobs")).Val()
	if len(bodies) != jobs || slices.ContainsFunc(bodies, func(body string) bool { return len(body) < size }) {
		t.Errorf("%d of %d lost jobs are back, or a payload is missing", len(bodies), jobs)
	}
}

// failsOnce is a hook that loses the first call of a script, or the reply to that call.
type failsOnce struct {
	beforeCall
	script *store.Script
	runs   bool
	done   atomic.Bool
}

func (f *failsOnce) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		return f.ProcessPipelineHook(func(ctx context.Context, _ []redis.Cmder) error { return next(ctx, cmd) })(ctx, []redis.Cmder{cmd})
	}
}

func (f *failsOnce) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if cmds[0].Name() != "evalsha" || cmds[0].Args()[1] != f.script.Lua().Hash() || f.done.Swap(true) {
			return next(ctx, cmds)
		}
		if f.runs {
			_ = next(ctx, cmds)
		}
		err := errors.New("lost")
		cmds[0].SetErr(err)
		return err
	}
}

func TestAFailedCallIsMadeUpForWithoutTheWatch(t *testing.T) {
	for name, hook := range map[string]*failsOnce{
		"the enqueue is lost":           {script: store.EnqueueScript},
		"the reply to the save is lost": {script: store.FlowSaveScript, runs: true},
	} {
		t.Run(name, func(t *testing.T) {
			c := newChains(t)
			f, rdb := c.start(1), c.server.Client(t)
			testkit.Check(t, hook.script.Lua().Load(t.Context(), rdb).Err())
			rdb.AddHook(hook)
			runner := NewRunner(testkit.Must(queue.New(rdb, queue.Options{})), nil)
			out, _ := runner.Pass(t.Context(), f.UID(), nil)
			testkit.Must(runner.Pass(t.Context(), f.UID(), out.Hints))
			if n := testkit.Must(c.client.Queue(t.Context(), "q")).Waiting; n != 1 || !hook.done.Load() {
				t.Errorf("%d jobs wait after the next pass, want 1", n)
			}
		})
	}
}

// walks counts the walks of the watch, and changes the run id that Redis reports after a failover.
type walks struct {
	beforeCall
	count      atomic.Int64
	failedOver atomic.Bool
}

func (w *walks) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		err := next(ctx, cmd)
		if info, ok := cmd.(*redis.StringCmd); ok && cmd.Name() == "info" && w.failedOver.Load() {
			info.SetVal(strings.Replace(info.Val(), "run_id:", "run_id:new", 1))
		}
		if cmd.Name() == "zrangebyscore" && strings.HasSuffix(cmd.Args()[1].(string), ":running") {
			w.count.Add(1)
		}
		return err
	}
}

func TestANewSweeperAndAFailoverCheckSleepingFlowsAtOnce(t *testing.T) {
	c := newChains(t)
	f, rdb, keys := c.start(1), c.server.Client(t), c.client.Store().Keys
	testkit.Must(NewRunner(c.client, nil).Settle(t.Context()))
	hook := &walks{beforeCall: func(context.Context, []redis.Cmder) {}}
	rdb.AddHook(hook)
	loseJob := func() { testkit.Check(t, rdb.Del(t.Context(), keys.Of("q", "jobs"), keys.Of("q", "fifo")).Err()) }
	isBackAndAsleep := func() bool {
		testkit.Check(t, f.Refresh(t.Context()))
		return f.record.Sleep.Asleep && rdb.HLen(t.Context(), keys.Of("q", "jobs")).Val() == 1
	}

	loseJob()
	var running sync.WaitGroup
	running.Go(func() { NewRunner(testkit.Must(queue.New(rdb, queue.Options{})), nil).Run(t.Context()) })
	t.Cleanup(running.Wait)
	testkit.Eventually(t, "a new sweeper enqueues the job", isBackAndAsleep)

	loseJob()
	hook.failedOver.Store(true)
	testkit.Eventually(t, "the job is enqueued after a failover", isBackAndAsleep)
	if n := hook.count.Load(); n != 2 {
		t.Errorf("the watch has made %d walks, want one for the new sweeper and one for the failover", n)
	}
}
