package flows

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/queue"
)

// rig is a flow with a batch in the queue q, and then one job. The test is its sweeper and its worker.
type rig struct {
	*testing.T
	server *redistest.Server
	store  *store.Store
	runner *Runner
	worker *jobrun.Session
	flow   *Flow
	hints  []string
}

func newRig(t *testing.T, jobs int) *rig {
	t.Parallel()
	server := redistest.Dedicated(t)
	c := testkit.Must(queue.New(server.Client(t), queue.Options{}))
	r := &rig{T: t, server: server, store: store.Of(c), runner: NewRunner(c, nil), worker: testkit.Must(jobrun.NewSession(store.Of(c), "n-1"))}
	ctx, d := t.Context(), testkit.Must(NewDraft(c, "", 0))
	request := queue.Request{Kind: "k", JobOptions: queue.JobOptions{Queue: "q"}}
	testkit.Check(t, d.Step(ctx, Definition{Name: "batch", Request: request, Batch: true}))
	for range jobs {
		testkit.Check(t, d.Job(ctx, "batch", []byte("1")))
	}
	testkit.Check(t, d.Step(ctx, Definition{Name: "last", Request: request, After: []string{"batch"}}))
	testkit.Check(t, d.Job(ctx, "last", []byte("1")))
	r.flow = testkit.Must(d.Start(ctx))
	return r
}

// pass makes passes until none is needed at once. With scan, a second seems to have passed.
func (r *rig) pass(scan bool) {
	ctx, uid := r.Context(), r.flow.record.UID
	if scan {
		record := testkit.Must(readRecord(ctx, r.store, uid))
		record.Scan.At = 0
		testkit.Must(record.save(ctx, nil, nil, 0))
	}
	for again, passes := true, 0; again; passes++ {
		out := testkit.Must(r.runner.Pass(ctx, uid, r.hints))
		if r.hints, again = out.Hints, out.Again || len(out.Hints) > 0; passes > 50 {
			r.Fatal("the passes do not rest")
		}
	}
	testkit.Check(r, r.flow.Refresh(ctx))
}

func (r *rig) waiting() int64 {
	return r.store.Redis.LLen(r.Context(), r.store.Keys.Of("q", "fifo")).Val()
}

// work ends some waiting jobs, with a result or an error.
func (r *rig) work(jobs int, result string, err error) {
	var ends []*jobrun.Result
	for _, c := range testkit.Must(r.worker.Fetch(r.Context(), "q", jobrun.Fetch{Want: jobs})).Claims {
		testkit.Check(r, c.SetResult([]byte(result)))
		ends, r.hints = append(ends, c.Settle("n", err)), append(r.hints, c.ID)
	}
	testkit.Must(r.worker.Fetch(r.Context(), "q", jobrun.Fetch{Settle: ends}))
}

// workOffFull ends the flow on a full Redis.
func (r *rig) workOffFull() {
	r.server.Config("maxmemory", "1")
	r.pass(true) // Redis refuses its jobs
	r.pass(true)
	if n := r.waiting(); n != flowrules.MaxOpenIfFull {
		r.Fatalf("%d jobs wait at first, want %d", n, flowrules.MaxOpenIfFull)
	}
	for round := 0; r.flow.State == Running; round++ {
		r.work(60, "1", nil)
		r.pass(round%3 == 0)
		if n := r.waiting(); n > flowrules.MaxOpenIfFull || round > 60 {
			r.Fatalf("%d jobs wait in round %d: %+v", n, round, r.flow.record.Status)
		}
	}
	if r.flow.State != Completed {
		r.Errorf("the flow is %s", r.flow.State)
	}
}

func TestAFlowEndsOnAFullRedisWithFewOpenJobs(t *testing.T) { newRig(t, 700).workOffFull() }

func TestARetriedFlowEndsOnAFullRedisWithFewOpenJobs(t *testing.T) {
	r := newRig(t, 700)
	for r.pass(true); r.flow.State == Running; r.pass(false) {
		r.work(100, "1", jobrun.Discard(errors.New("broken")))
	}
	testkit.Check(t, r.flow.Retry(t.Context()))
	r.workOffFull()
}

func TestAFlowWithManyOpenJobsGetsNoMoreOnAFullRedis(t *testing.T) {
	r := newRig(t, 1200)
	testkit.Must(r.runner.Pass(t.Context(), r.flow.record.UID, nil))
	r.server.Config("maxmemory", "1")
	for range 3 {
		if r.pass(true); r.waiting() != flowrules.PageJobs {
			t.Fatalf("%d jobs wait, want only the first page", r.waiting())
		}
	}
	r.server.Config("maxmemory", "0")
	if r.pass(true); r.waiting() != 1200 {
		t.Errorf("%d jobs wait when Redis has memory again, want all", r.waiting())
	}
}

func TestAFlowIsCancelledWhileItWaitsForRoom(t *testing.T) {
	r := newRig(t, 700)
	r.server.Config("maxmemory", "1")
	r.pass(true)
	r.pass(true)
	testkit.Check(t, r.flow.Cancel(t.Context()))
	for range 3 {
		r.pass(true)
	}
	if r.flow.State != Cancelled {
		t.Errorf("the flow is %s: %+v", r.flow.State, r.flow.record.Status)
	}
}

// awaitDrop shortens the wait for the deletion of copies, and waits for it on a full Redis.
func (r *rig) awaitDrop() {
	ctx, rdb, key := r.Context(), r.store.Redis, r.store.Keys.Flow("", "copies")
	soon := rdb.Time(ctx).Val().Add(50*time.Millisecond - keepCopies).UnixMilli()
	for _, member := range rdb.ZRange(ctx, key, 0, -1).Val() {
		rdb.ZAdd(ctx, key, redis.Z{Score: float64(soon), Member: member})
	}
	r.server.Config("maxmemory", "1")
	testkit.Eventually(r, "the copies are deleted", func() bool {
		testkit.Check(r, r.runner.dropCopies(ctx))
		return rdb.Exists(ctx, key).Val() == 0
	})
	r.server.Config("maxmemory", "0")
}

func (r *rig) resultBytesInQueue() (bytes int) {
	for _, value := range r.store.Redis.HGetAll(r.Context(), r.store.Keys.Of("q", "results")).Val() {
		bytes += len(value)
	}
	return bytes
}

func TestAQueueDeletesTheResultsThatTheFlowHasRecorded(t *testing.T) {
	r, result := newRig(t, 3), strings.Repeat("1", 1000)
	r.pass(true)
	r.work(2, result, nil)
	r.pass(false)
	r.work(1, result, nil) // the flow has not recorded this one
	testkit.Check(t, r.runner.dropCopies(t.Context()))
	if n := r.resultBytesInQueue(); n < 3000 {
		t.Errorf("the queue has %d bytes of results at first, want all three", n)
	}
	r.awaitDrop()
	if n := r.resultBytesInQueue(); n/1000 != 1 {
		t.Errorf("the queue has %d bytes of results, want one result", n)
	}
	r.pass(false)
	jobs, _, err := r.flow.Jobs(t.Context(), "batch", false, 0)
	if err != nil || len(jobs) != 3 || string(jobs[0].Result) != result || string(jobs[2].Result) != result {
		t.Errorf("the flow has the jobs %+v, %v", jobs, err)
	}
}

func TestAJobWhoseResultIsLostEverywhereFailsAndRunsAgainWithARetry(t *testing.T) {
	r, ctx := newRig(t, 1), t.Context()
	r.pass(true)
	before := map[string]string{}
	for _, name := range []string{"record", "entries", "open"} {
		key := r.store.Keys.Flow(r.flow.record.UID, name)
		before[key] = r.store.Redis.Dump(ctx, key).Val()
	}
	r.work(1, strings.Repeat("1", 1000), nil)
	r.pass(false)
	r.awaitDrop()
	for key, value := range before {
		testkit.Check(t, r.store.Redis.RestoreReplace(ctx, key, 0, value).Err())
	}
	r.pass(true)
	if jobs, _, _ := r.flow.Jobs(ctx, "batch", true, 0); len(jobs) != 1 || !strings.Contains(jobs[0].Error, "lost the result") {
		t.Fatalf("the failed jobs are %+v", jobs)
	}
	testkit.Check(t, r.flow.Retry(ctx))
	r.pass(true)
	r.work(10, "2", nil)
	r.pass(false)
	if jobs, _, _ := r.flow.Jobs(ctx, "batch", false, 0); len(jobs) != 1 || string(jobs[0].Result) != "2" {
		t.Errorf("after the retry the jobs are %+v", jobs)
	}
}

func TestFailingEnqueuesCountAsLag(t *testing.T) {
	r, ctx := newRig(t, 3), t.Context()
	lag := func(ctx context.Context) time.Duration {
		r.store.Redis.Del(ctx, r.store.Keys.Flow("", "lag")) // as if it had expired
		r.store.Redis.ZAdd(ctx, r.store.Keys.Flow("", "due"), redis.Z{Score: 1e15, Member: r.flow.record.UID})
		testkit.Check(t, r.runner.storeLag(ctx))
		return testkit.Must(Survey(ctx, r.store)).Lag
	}
	broken := r.store.Keys.Of("q", "minutes") // only the enqueue reads it
	testkit.Check(t, r.store.Redis.Set(ctx, broken, "foreign", 0).Err())
	r.pass(true)
	first := r.runner.setbacks.byUID[r.flow.record.UID]
	first.first = first.first.Add(-time.Minute)
	r.runner.setbacks.byUID[r.flow.record.UID] = first
	if r.pass(true); lag(ctx) < time.Minute || lag(ctx) > 2*time.Minute {
		t.Errorf("the lag is %v after a minute of failures", lag(ctx))
	}
	r.store.Redis.Del(ctx, broken)
	if r.pass(true); lag(ctx) != 0 || r.waiting() != 3 {
		t.Errorf("the lag is %v after the repair, and %d jobs wait", lag(ctx), r.waiting())
	}
}
