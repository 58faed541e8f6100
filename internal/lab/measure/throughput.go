package measure

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// The three measures "enqueue-single", "enqueue" and "enqueue-bulk" answer how many jobs a second producers can
// store. The measure "limit" gives the yardstick for them: what the same Redis manages without Kelpie.
//
// The second half of the file has the helpers that most measures share. They number and enqueue jobs, run them, and
// wait until they have completed.

// kindName is the kind of every job in a bench.
const kindName = "bench"

// threeWrites is a script that does the least that any job queue would do to store a job.
var threeWrites = redis.NewScript(`
redis.call('ZADD', KEYS[1], ARGV[2], ARGV[1])
redis.call('HSET', KEYS[2], ARGV[1], ARGV[3])
redis.call('LPUSH', KEYS[3], ARGV[1])
return 1`)

// pipelineSize is how many commands the measure "limit" sends in one pipeline.
const pipelineSize = 16

// limit measures what Redis and the network can do without Kelpie.
func limit(ctx context.Context, r *round) ([]outcome, error) {
	load := func(ctx context.Context, master store.Conn) (string, error) {
		return threeWrites.Load(ctx, master).Result()
	}
	if _, err := onMasters(ctx, r.wire, load); err != nil {
		return nil, fmt.Errorf("load a script: %w", err)
	}
	ping := func(ctx context.Context) error { return r.wire.Ping(ctx).Err() }
	if err := concurrently(ctx, r.o.Callers, ping); err != nil { // opens the connections
		return nil, fmt.Errorf("call Redis: %w", err)
	}
	calls := r.count(r.o.Jobs)
	var found []outcome
	for _, one := range []struct {
		variant, label string
		calls          int
		callers, each  int
		send           sender
	}{
		{"ping", "PING, 1 connection, one by one", max(calls/10, 1), 1, 1, func(ctx context.Context, _, _ int) error { return ping(ctx) }},
		{"script", fmt.Sprintf("a script of three writes, %d connections", r.o.Callers), calls, r.o.Callers, 1, r.scripts},
		{"pipelined", fmt.Sprintf("the same, %d in a pipeline", pipelineSize), calls, r.o.Callers, pipelineSize, r.scripts},
	} {
		o, err := r.throughput(ctx, one.label, one.calls, one.callers, one.each, func() sender { return one.send })
		if err != nil {
			return nil, fmt.Errorf("call Redis: %w", err)
		}
		o.variant, o.label, o.unit = one.variant, one.label, "calls/s"
		found = append(found, o)
	}
	return found, nil
}

// scripts runs the script for n jobs in one pipeline.
func (r *round) scripts(ctx context.Context, from, n int) error {
	keys := []string{store.Of(r.ops).Key("limit", "z"), store.Of(r.ops).Key("limit", "h"), store.Of(r.ops).Key("limit", "l")}
	payload := strings.Repeat("x", r.o.Payload)
	_, err := r.wire.Pipelined(ctx, func(p redis.Pipeliner) error {
		for i := from; i < from+n; i++ {
			p.EvalSha(ctx, threeWrites.Hash(), keys, fmt.Sprintf("%036d", i), i, payload)
		}
		return nil
	})
	return err
}

// sender sends n items in one call. They get consecutive numbers, beginning at from.
type sender func(ctx context.Context, from, n int) error

// throughput measures how many items a second sendAll sends, and what they cost.
func (r *round) throughput(ctx context.Context, step string, items, callers, each int, newSender func() sender) (outcome, error) {
	before, err := r.read(ctx)
	if err != nil {
		return outcome{}, err
	}
	took, calls, err := r.sendAll(ctx, step, items, callers, each, newSender)
	if err != nil {
		return outcome{}, err
	}
	after, err := r.read(ctx)
	cost := before.cost(after, items)
	return outcome{unit: "jobs/s", better: Higher, value: float64(items) / took.Seconds(), times: calls.h, cost: &cost}, err
}

// sendAll sends all items from the given number of concurrent callers. Each caller gets its own sender. The
// parameter each is the number of items in one call. sendAll returns the total time, and the times of the calls.
func (r *round) sendAll(ctx context.Context, step string, items, callers, each int, newSender func() sender) (time.Duration, *timer, error) {
	var next atomic.Int64
	calls := newTimer()
	defer r.progress.step(step, items, func() int { return int(next.Load()) })()
	start := time.Now()
	err := concurrently(ctx, callers, func(ctx context.Context) error {
		send := newSender()
		for {
			from := int(next.Add(int64(each))) - each
			if from >= items {
				return nil
			}
			sent := time.Now()
			if err := send(ctx, from, min(each, items-from)); err != nil {
				return err
			}
			calls.since(sent)
		}
	})
	return time.Since(start), calls, err
}

func enqueueSingle(ctx context.Context, r *round) ([]outcome, error) {
	return r.enqueue(ctx, "enqueue, one caller, one by one", max(r.count(r.o.Jobs)/10, 1), 1, 1)
}

func enqueueConcurrent(ctx context.Context, r *round) ([]outcome, error) {
	return r.enqueue(ctx, fmt.Sprintf("enqueue, %d callers, one by one", r.o.Callers), r.count(r.o.Jobs), r.o.Callers, 1)
}

func enqueueBulk(ctx context.Context, r *round) ([]outcome, error) {
	return r.enqueue(ctx, fmt.Sprintf("enqueue, one caller, %d at a time", r.o.Batch), r.count(r.o.Jobs), 1, r.o.Batch)
}

// enqueue measures how fast the given number of callers can enqueue the jobs. The parameter each is the
// number of jobs in one call. Afterwards enqueue runs all jobs, to check that none was lost.
func (r *round) enqueue(ctx context.Context, label string, jobs, callers, each int) ([]outcome, error) {
	l, queues := newLedger(r.o.Backlog+jobs), []string{"q0"}
	if err := r.fill(ctx, l, 0, r.o.Backlog, spread(queues, queue.JobOptions{})); err != nil {
		return nil, err
	}
	if err := store.Of(r.ops).Register(ctx, queues...); err != nil {
		return nil, err
	}
	o, err := r.throughput(ctx, "enqueue", jobs, callers, each, func() sender {
		requests := r.requests(min(each, jobs), spread(queues, queue.JobOptions{}))
		return func(ctx context.Context, from, n int) error {
			return r.send(ctx, r.jobs, l, requests[:n], r.o.Backlog+from)
		}
	})
	if err != nil {
		return nil, err
	}
	if err := r.deliver(ctx, l, queues); err != nil {
		return nil, err
	}
	if o.label = label; r.o.Backlog > 0 {
		o.label += fmt.Sprintf(", %d waiting", r.o.Backlog)
	}
	o.found = l.judge()
	return []outcome{o}, nil
}

// requests returns n requests with payloads of the wanted size.
func (r *round) requests(n int, options func(n int) queue.JobOptions) []queue.Request {
	all := make([]queue.Request, n)
	for i := range all {
		payload := bytes.Repeat([]byte("kelpie-"), r.o.Payload/7+1)[:r.o.Payload]
		all[i] = queue.Request{Kind: kindName, Payload: payload, JobOptions: options(i)}
	}
	return all
}

// send gives the requests consecutive numbers, beginning at from, and enqueues them in one call. It records the
// accepted numbers in the ledger.
func (r *round) send(ctx context.Context, client *queue.Client, l *ledger, requests []queue.Request, from int) (err error) {
	for i := range requests {
		if r.o.Unique && requests[i].Delay == 0 {
			requests[i].Unique = "customer:" + strconv.Itoa(from+i)
		}
		if r.decode || r.other != nil {
			requests[i].Payload = jsonPayload(from+i, r.o.Payload)
		} else {
			number(requests[i].Payload, from+i)
		}
	}
	switch {
	case r.other != nil:
		err = r.other.enqueue(ctx, requests)
	case len(requests) == 1:
		_, err = client.Enqueue(ctx, requests[0])
	default:
		for _, one := range client.EnqueueMany(ctx, requests) {
			if err = one.Err; err != nil {
				break
			}
		}
	}
	if err != nil {
		return fmt.Errorf("enqueue: %w", err)
	}
	for i := range requests {
		l.accept(from + i)
	}
	return nil
}

// fill enqueues n jobs to prepare a measure, with numbers beginning at from. It sends them in bulk, and bypasses
// the proxy of Options.RTT.
func (r *round) fill(ctx context.Context, l *ledger, from, n int, options func(n int) queue.JobOptions) error {
	var done atomic.Int64
	defer r.progress.step("fill", n, func() int { return int(done.Load()) })()
	bulk := min(max(4<<20/r.o.Payload, 1), 1000) // at most 4 MiB
	for first := from; first < from+n; first += bulk {
		some := min(bulk, from+n-first)
		requests := r.requests(some, func(i int) queue.JobOptions { return options(first + i) })
		if err := r.send(ctx, r.ops, l, requests, first); err != nil {
			return err
		}
		done.Add(int64(some))
	}
	return nil
}

// spread returns a function that gives job n the options o and one of the queues, in turn.
func spread(queues []string, o queue.JobOptions) func(int) queue.JobOptions {
	return func(n int) queue.JobOptions {
		o := o
		o.Queue = queues[n%len(queues)]
		return o
	}
}

// deliver runs all jobs of a ledger on a node in this process. It is not measured, so it bypasses the proxy of
// Options.RTT.
func (r *round) deliver(ctx context.Context, l *ledger, queues []string) error {
	s := spec{Redis: r.o.Redis, Prefix: r.o.Prefix, Name: "deliver", Nodes: 1, Workers: 100, Queues: queues, Gossip: "off"}
	w, err := startWorkers(ctx, s, l.handle, r.other, r.fail)
	if err != nil {
		return err
	}
	jobs := len(l.starts)
	defer r.progress.step("deliver", jobs, func() int { return int(l.handled.Load()) })()
	if err = w.begin(); err == nil {
		err = r.await(ctx, l, l.reach(jobs))
	}
	if err == nil && l.judge().exact() {
		err = r.settled(ctx, queues, jobs)
	}
	return errors.Join(err, w.stop())
}

// await waits until reached is closed. It also returns, without an error, if no handler has started for r.quiet.
// The missing jobs are then lost, which the ledger reports.
func (r *round) await(ctx context.Context, l *ledger, reached <-chan struct{}) error {
	return awaitFor(ctx, l, reached, r.quiet)
}

func awaitFor(ctx context.Context, l *ledger, reached <-chan struct{}, quiet time.Duration) error {
	tick := time.NewTicker(quiet / 4)
	defer tick.Stop()
	last, unchanged := int64(-1), 0
	for unchanged < 4 {
		select {
		case <-reached:
			return nil
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-tick.C:
		}
		if now := l.handled.Load(); now != last {
			last, unchanged = now, 0
			continue
		}
		unchanged++
	}
	return nil
}

// settled waits until Redis has counted the given number of jobs as completed.
func (r *round) settled(ctx context.Context, queues []string, jobs int) error {
	deadline := time.Now().Add(patience)
	for {
		completed, err := r.completed(ctx, queues, jobs)
		if err != nil || completed >= jobs {
			return err
		}
		if time.Now().After(deadline) {
			return fmt.Errorf("only %d of %d jobs that were started have completed", completed, jobs)
		}
		if err := pause(ctx, time.Millisecond); err != nil {
			return err
		}
	}
}

// completed returns how many jobs have completed. For another system it computes that from jobs, the number that
// was started.
func (r *round) completed(ctx context.Context, queues []string, jobs int) (n int, err error) {
	if r.other != nil {
		left, err := r.other.Unfinished(ctx)
		return jobs - left, err
	}
	all, err := store.Of(r.ops).Describe(ctx, queues...)
	for _, q := range all {
		n += int(q.Totals.Completed)
	}
	return n, err
}
