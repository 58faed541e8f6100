package node

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/testpull"
	"github.com/kelpiehq/kelpie/queue"
)

// drain is one node that works off a backlog, on a Redis of its own.
type drain struct {
	t      testing.TB
	url    string
	rdb    redis.UniversalClient
	client *queue.Client
}

func newDrain(t testing.TB) drain {
	server := redistest.Dedicated(t)
	d := drain{t: t, url: server.URL(), rdb: server.Client(t)}
	d.client = testkit.Must(queue.New(d.rdb, queue.Options{}))
	t.Cleanup(func() { _ = d.client.Close() })
	return d
}

func (d drain) enqueue(jobs int, o queue.JobOptions) (ids []string) {
	for _, r := range d.client.EnqueueMany(d.t.Context(), slices.Repeat([]queue.Request{{Kind: "k", JobOptions: o}}, jobs)) {
		testkit.Check(d.t, r.Err)
		ids = append(ids, r.ID)
	}
	return ids
}

// The figures of INFO that sum adds up.
const scriptCalls, cpu = `cmdstat_eval\w*:calls=(\d+)`, `used_cpu_(?:sys|user):([\d.]+)`

// sum adds up the figures that a pattern finds in INFO.
func (d drain) sum(pattern string) (sum float64) {
	for _, found := range regexp.MustCompile(pattern).FindAllStringSubmatch(d.rdb.Info(d.t.Context(), "all").Val(), -1) {
		sum += testkit.Must(strconv.ParseFloat(found[1], 64))
	}
	return sum
}

// run runs a node until the queue has no open job. It returns the scripts and the CPU seconds of Redis for that.
func (d drain) run(workers int, handle func(*queue.Job[[]byte])) (scripts, seconds float64) {
	n := testkit.Must(New(Config{Redis: d.url, Name: "n1", Workers: workers, Gossip: "off", Log: zerolog.Nop()}))
	Handle(n, queue.Define[[]byte]("k"), func(_ context.Context, j *queue.Job[[]byte]) error {
		handle(j)
		return nil
	})
	scripts, seconds = d.sum(scriptCalls), d.sum(cpu)
	ctx, stop := context.WithCancel(d.t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	keys := store.Of(d.client).Keys.List(queue.DefaultQueue, []string{"fifo", "waiting", "active"})
	testkit.Eventually(d.t, "no job is open", func() bool { return testkit.Must(d.rdb.Exists(ctx, keys...).Result()) == 0 })
	scripts, seconds = d.sum(scriptCalls)-scripts, d.sum(cpu)-seconds
	stop()
	testkit.Check(d.t, <-ended)
	return scripts, seconds
}

func printLine(j *queue.Job[[]byte]) { fmt.Fprintf(j.Output(), "%-99s\n", j.ID) }

func TestJobsShareTheCallsForTheirOutput(t *testing.T) {
	testkit.Gate(t)
	t.Parallel()
	d := newDrain(t)
	ids := d.enqueue(3000, queue.JobOptions{})
	if scripts, _ := d.run(100, printLine); scripts > 0.3*float64(len(ids)) {
		t.Errorf("%d jobs with a line of output need %v scripts", len(ids), scripts)
	}
	for _, id := range ids {
		out := testkit.Must(store.Of(d.client).ReadOutput(t.Context(), queue.DefaultQueue, id, store.OutputQuery{}))
		if got := out.Displayed(); got != fmt.Sprintf("%-99s\n", id) || !out.HasEnded() {
			t.Fatalf("job %s is %s, with the output %q", id, out.State, got)
		}
	}
}

// BenchmarkOneLineOfOutput compares the CPU time of Redis for a job that writes 100 bytes with its time for a
// plain job. x-plain is the ratio.
func BenchmarkOneLineOfOutput(b *testing.B) {
	for _, workers := range []int{100, 10} {
		b.Run(fmt.Sprint("workers=", workers), func(b *testing.B) {
			const jobs = 20_000
			cost := func(handle func(*queue.Job[[]byte])) (scriptsEach, microseconds float64) {
				d := newDrain(b)
				d.enqueue(jobs, queue.JobOptions{})
				scripts, seconds := d.run(workers, handle)
				return scripts / jobs, seconds * 1e6 / jobs
			}
			for b.Loop() {
				_, plain := cost(func(*queue.Job[[]byte]) {})
				scripts, withOutput := cost(printLine)
				b.ReportMetric(plain, "µs/plain")
				b.ReportMetric(withOutput, "µs/output")
				b.ReportMetric(scripts, "scripts/output")
				b.ReportMetric(withOutput/plain, "x-plain")
			}
		})
	}
}

func TestExpiredJobsNeedNoSlot(t *testing.T) {
	t.Parallel()
	d := newDrain(t)
	const expired = 3000
	var live, ran []string
	for range 3 {
		d.enqueue(expired/3, queue.JobOptions{At: time.Now().Add(-time.Hour), Expires: time.Minute})
		live = append(live, d.enqueue(2, queue.JobOptions{Expires: time.Hour})...)
	}
	scripts, _ := d.run(1, func(j *queue.Job[[]byte]) { ran = append(ran, j.ID) })
	t.Logf("%v scripts", scripts)
	totals := testkit.Must(d.client.Queue(t.Context(), queue.DefaultQueue)).Totals
	if !slices.Equal(ran, live) || totals.Expired != expired || scripts > expired/10 {
		t.Errorf("%d of %d jobs ran, and %d of %d expired, with %v scripts", len(ran), len(live), totals.Expired, expired, scripts)
	}
}

func TestExpiredJobsNeedNoSlotOfAPullWorker(t *testing.T) {
	t.Parallel()
	h, _ := newOwnTestCluster(t)
	const expired = 3000
	late := queue.Request{Kind: "thumb", JobOptions: queue.JobOptions{At: time.Now().Add(-time.Hour), Expires: time.Minute}}
	h.client.EnqueueMany(t.Context(), slices.Repeat([]queue.Request{late}, expired))
	live := h.enqueue("thumb", "1")
	h.enqueue("thumb", "2")
	got := h.gateway("a").Lease(t, testpull.DurablePoll(queue.DefaultQueue, time.Hour))
	if len(got) != 1 || got[0].ID != live {
		t.Fatalf("the worker gets %d jobs, want the first job that has not expired", len(got))
	}
	testkit.Eventually(t, "only the leased job is active", func() bool { return h.queue(queue.DefaultQueue).Active == 1 })
	scripts := drain{t: t, rdb: h.rdb}.sum(scriptCalls)
	if n := h.queue(queue.DefaultQueue).Totals.Expired; n != expired || scripts > expired/10 {
		t.Errorf("%d of %d jobs have expired, with %v scripts", n, expired, scripts)
	}
}
