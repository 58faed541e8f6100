package flows

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// stat returns a counter of the section "stats" of INFO.
func stat(rdb *redis.Client, name string) int64 {
	return jobdata.ParseInt(rdb.InfoMap(background, "stats").Item("Stats", name))
}

// startSideBySide starts a flow whose steps all run at once in the queue q, with one job each.
func (c *chains) startSideBySide(steps, payloadBytes int) *Flow {
	d := testkit.Must(NewDraft(c.client, "", 0))
	for i := range steps {
		name := fmt.Sprint("s", i)
		testkit.Check(c, d.Step(c.Context(), Definition{Name: name, Request: queue.Request{Kind: "k", JobOptions: queue.JobOptions{Queue: "q"}}}))
		testkit.Check(c, d.Job(c.Context(), name, []byte(strings.Repeat("1", payloadBytes))))
	}
	return testkit.Must(d.Start(c.Context()))
}

// crowdSets gives the queue q so many ended jobs in each of the given states that the watch cannot read them all.
func (c *chains) crowdSets(members int, states ...string) {
	others := make([]redis.Z, members)
	for i := range others {
		others[i].Member = i
	}
	for _, state := range states {
		testkit.Check(c, store.Of(c.client).Redis.ZAdd(c.Context(), store.Of(c.client).Keys.Of("q", state), others...).Err())
	}
}

func TestWaitingFlowsCostFewCommands(t *testing.T) {
	const count = 300
	for name, tt := range map[string]struct {
		steps, payloadBytes int
		crowded             []string
	}{
		"one step beside many ended jobs":   {1, 10, []string{"completed", "dead", "cancelled"}},
		"one step with a large payload":     {1, 2 * smallPayloads, []string{"completed", "dead", "cancelled"}},
		"two steps beside many dead jobs":   {2, 10, []string{"completed", "dead"}},
		"three steps beside many dead jobs": {3, 10, []string{"completed", "dead"}},
		"ten steps and few jobs have ended": {10, 10, nil},
	} {
		t.Run(name, func(t *testing.T) {
			c := newChains(t)
			for range count {
				c.startSideBySide(tt.steps, tt.payloadBytes)
			}
			rdb, runner := c.server.Client(t), NewRunner(c.client, nil)
			testkit.Must(runner.Settle(t.Context()))
			first := rdb.ZRangeWithScores(t.Context(), store.Of(c.client).Keys.Flow("", "due"), 0, 0).Val()[0]
			if pause := time.Until(time.UnixMilli(int64(first.Score))); pause < time.Hour {
				t.Errorf("a flow gets its next pass in %v", pause)
			}
			c.crowdSets(membersForACommand*count*tt.steps+1, tt.crowded...)
			before := stat(rdb, "total_commands_processed")
			testkit.Check(t, runner.Walk(t.Context(), true, func(uid string) { t.Errorf("flow %s needs a scan", uid) }))
			each := float64(stat(rdb, "total_commands_processed")-before) / count
			if eachMinute := each * float64(time.Minute) / float64(watchEvery); eachMinute > 5 {
				t.Errorf("a flow costs %.1f commands a minute, want at most 5", eachMinute)
			}
		})
	}
}

func TestTheWatchFindsEachUnannouncedEndAmongManyEndedJobs(t *testing.T) {
	for _, payloadBytes := range []int{10, 2 * smallPayloads} {
		t.Run(fmt.Sprint(payloadBytes), func(t *testing.T) {
			c := newChains(t)
			for range 300 {
				c.startSideBySide(1, payloadBytes)
			}
			runner := NewRunner(c.client, nil)
			testkit.Must(runner.Settle(t.Context()))
			c.crowdSets(membersForACommand*300+1, "completed", "dead", "cancelled")
			jobs := testkit.Must(c.worker.Fetch(t.Context(), "q", jobrun.Fetch{Want: 5})).Claims // the last one stays active
			results := []*jobrun.Result{jobs[0].Settle("n", nil), jobs[1].Settle("n", jobrun.Discard(errors.New("no"))), jobs[2].Settle("n", nil)}
			testkit.Must(c.client.Cancel(t.Context(), "q", jobs[2].ID))
			testkit.Must(c.worker.Fetch(t.Context(), "q", jobrun.Fetch{Settle: results}))
			testkit.Check(t, store.Of(c.client).Redis.HDel(t.Context(), store.Of(c.client).Keys.Of("q", "jobs"), jobs[3].ID).Err())

			var got, want []string
			for _, job := range jobs[:4] {
				uid, _, _ := jobdata.FlowOfJob(job.ID)
				want = append(want, uid)
			}
			testkit.Check(t, runner.Walk(t.Context(), false, func(uid string) { got = append(got, uid) }))
			slices.Sort(got)
			slices.Sort(want)
			if !slices.Equal(got, want) {
				t.Errorf("the watch asks for scans of %v, want %v", got, want)
			}
		})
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

	keys := store.Of(c.client).Keys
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
	f, rdb, keys := c.start(1), c.server.Client(t), store.Of(c.client).Keys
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
