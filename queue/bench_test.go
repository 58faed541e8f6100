package queue_test

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/lab/aged"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	benchJobs = 100_000
	benchBulk = 1_000
)

var benchPayload = []byte(strings.Repeat("x", 200))

// BenchmarkEnqueue50 enqueues from 50 goroutines, one job a call, beside the
// reference of the same run: x-reference is the ratio. -count 5 gives a median.
func BenchmarkEnqueue50(b *testing.B) {
	enqueueRates(b, func(b *testing.B, c *queue.Client) {
		var left atomic.Int64
		left.Store(benchJobs)
		var wg sync.WaitGroup
		for range 50 {
			wg.Go(func() {
				for left.Add(-1) >= 0 {
					if _, err := c.Enqueue(context.Background(), queue.Request{Kind: "noop", Payload: benchPayload}); err != nil {
						b.Error(err)
						return
					}
				}
			})
		}
		wg.Wait()
	})
}

// BenchmarkEnqueueOne is one goroutine, one job a call: two crossings of the wire
// and all that a flight costs, for each.
func BenchmarkEnqueueOne(b *testing.B) {
	enqueueRates(b, func(b *testing.B, c *queue.Client) {
		for range benchJobs {
			if _, err := c.Enqueue(context.Background(), queue.Request{Kind: "noop", Payload: benchPayload}); err != nil {
				b.Fatal(err)
			}
		}
	})
}

// BenchmarkEnqueueMany is one goroutine, 1,000 jobs a call.
func BenchmarkEnqueueMany(b *testing.B) {
	enqueueRates(b, func(b *testing.B, c *queue.Client) {
		all := slices.Repeat([]queue.Request{{Kind: "noop", Payload: benchPayload}}, benchBulk)
		for range benchJobs / benchBulk {
			for _, r := range c.EnqueueMany(context.Background(), all) {
				if r.Err != nil {
					b.Fatal(r.Err)
				}
			}
		}
	})
}

// BenchmarkEnqueueAll is one stream of all jobs.
func BenchmarkEnqueueAll(b *testing.B) {
	enqueueRates(b, func(b *testing.B, c *queue.Client) {
		all := slices.Repeat([]queue.Request{{Kind: "noop", Payload: benchPayload}}, benchJobs)
		for _, r := range c.EnqueueAll(context.Background(), slices.Values(all)) {
			if r.Err != nil {
				b.Fatal(r.Err)
			}
		}
	})
}

// enqueueRates lets one round after the other enqueue benchJobs into a queue that has
// worked for an hour, and reports, of a round, the rate beside the reference, how many jobs a
// flight carried, and what a job costs the client and Redis in µs of CPU.
func enqueueRates(b *testing.B, round func(b *testing.B, c *queue.Client)) {
	server := redistest.Dedicated(b)
	o, err := redisurl.ParseURL(server.URL())
	if err != nil {
		b.Fatal(err)
	}
	rdb := redis.NewClient(o)
	defer func() { _ = rdb.Close() }()
	b.ReportAllocs()
	for b.Loop() {
		b.StopTimer()
		c, err := queue.New(rdb, queue.Options{}) // knows nothing of a Redis that had more
		if err != nil {
			b.Fatal(err)
		}
		reference := redistest.Reference(b, server.Addr(), benchJobs/2)
		rdb.FlushAll(context.Background())
		stopAging, err := aged.Prepare(b.Context(), rdb, "kelpie", queue.DefaultQueue)
		if err != nil {
			b.Fatal(err)
		}
		mine, theirs, calls, began := cpuOfClient(b), info(b, rdb, "used_cpu_user")+info(b, rdb, "used_cpu_sys"), info(b, rdb, "cmdstat_evalsha:calls"), time.Now()
		b.StartTimer()
		round(b, c)
		b.StopTimer()
		took := time.Since(began)
		b.ReportMetric(benchJobs/took.Seconds(), "jobs/s")
		b.ReportMetric(benchJobs/took.Seconds()/reference, "x-reference")
		b.ReportMetric(benchJobs/(info(b, rdb, "cmdstat_evalsha:calls")-calls), "jobs/flight")
		b.ReportMetric((cpuOfClient(b)-mine)*1e6/benchJobs, "client-µs/job")
		b.ReportMetric((info(b, rdb, "used_cpu_user")+info(b, rdb, "used_cpu_sys")-theirs)*1e6/benchJobs, "redis-µs/job")
		if q, err := c.Queue(context.Background(), "default"); err != nil || q.Waiting != benchJobs {
			b.Fatalf("%d jobs wait, want %d (%v)", q.Waiting, benchJobs, err)
		}
		stopAging()
		_ = c.Close()
		b.StartTimer()
	}
}

func cpuOfClient(b *testing.B) float64 {
	b.Helper()
	var u syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &u); err != nil {
		b.Fatal(err)
	}
	return float64(u.Utime.Nano()+u.Stime.Nano()) / 1e9
}

// info reads one number of INFO; the first of a line with several.
func info(b *testing.B, rdb *redis.Client, field string) float64 {
	b.Helper()
	text, err := rdb.Info(context.Background(), "everything").Result()
	if err != nil {
		b.Fatal(err)
	}
	_, rest, _ := strings.Cut(text, "\r\n"+field)
	value, _, _ := strings.Cut(strings.TrimLeft(rest, ":="), "\r\n")
	value, _, _ = strings.Cut(value, ",")
	n, err := strconv.ParseFloat(value, 64)
	if err != nil {
		b.Fatalf("INFO %s: %v", field, err)
	}
	return n
}
