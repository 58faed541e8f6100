package metrics

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/loglimit"
	"github.com/kelpiehq/kelpie/queue"
)

func TestMain(m *testing.M) { redistest.Main(m) }

// roundTrips counts the commands and pipelines of a client.
type roundTrips struct{ atomic.Int64 }

func (r *roundTrips) DialHook(next redis.DialHook) redis.DialHook { return next }

func (r *roundTrips) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() != "hello" { // of a new connection
			r.Add(1)
		}
		return next(ctx, cmd)
	}
}

func (r *roundTrips) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		r.Add(1)
		return next(ctx, cmds)
	}
}

// delayedQueues returns a Redis with n queues, each of which has one delayed job.
func delayedQueues(t *testing.T, n int) (in Reach) {
	in.Answers = true
	in.Redis = testkit.Must(conns.New(conns.Options{Address: redistest.Dedicated(t).URL(), Prefix: "kelpie", Log: zerolog.Nop(), Limiter: loglimit.New()}))
	t.Cleanup(in.Redis.Close)
	for i := range n {
		in.Queues = append(in.Queues, fmt.Sprint("q", i))
		testkit.Must(in.Redis.Data.Enqueue(t.Context(), queue.Request{Kind: "k", JobOptions: queue.JobOptions{Queue: in.Queues[i], Delay: time.Hour}}))
	}
	return in
}

// stuckGauges returns for how many queues collect sends the gauge of stuck jobs.
func stuckGauges(collect func(sample)) (n int) {
	ch := make(chan prometheus.Metric)
	go func() {
		defer close(ch)
		collect(ch)
	}()
	for m := range ch {
		if m.Desc() == stuckAge {
			n++
		}
	}
	return n
}

func TestTheQueuesOfAScrapeShareTheirRoundTrips(t *testing.T) {
	t.Parallel()
	in, trips, g := delayedQueues(t, 1000), &roundTrips{}, &redisGauges{}
	in.Redis.Clients[1].AddHook(trips)
	for _, most := range []int64{40, 20} { // the first scrape also teaches Redis the scripts
		trips.Store(0)
		gauges := stuckGauges(func(s sample) { g.read(t.Context(), s, in) })
		t.Logf("%d round trips", trips.Load())
		if gauges != len(in.Queues) || trips.Load() > most {
			t.Errorf("%d gauges after %d round trips, want %d after at most %d", gauges, trips.Load(), len(in.Queues), most)
		}
	}
}

// slowScrape is a context whose deadline has passed, but which has not ended yet, as when a read times out.
type slowScrape struct{ context.Context }

func (slowScrape) Deadline() (time.Time, bool) { return time.Unix(1, 0), true }

func TestAQueueKeepsItsGaugeIfTimeRunsOutButNotIfRedisFails(t *testing.T) {
	t.Parallel()
	in, g := delayedQueues(t, 3), &stuckGauge{}
	st := store.Of(in.Redis.Data)
	infos := testkit.Must(st.Describe(t.Context(), in.Queues...))
	scrape := func(ctx context.Context) int {
		return stuckGauges(func(s sample) { g.collect(ctx, s, in.Redis, infos) })
	}
	scrape(t.Context())
	if got := scrape(slowScrape{t.Context()}); got != 3 {
		t.Errorf("%d queues have a gauge after the time has run out, want 3", got)
	}
	testkit.Check(t, st.Redis.Set(t.Context(), st.Keys.Of("q1", "active"), "no hash", 0).Err())
	if got := scrape(t.Context()); got != 2 {
		t.Errorf("%d queues have a gauge while one cannot be read, want 2", got)
	}
}
