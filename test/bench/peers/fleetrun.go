package main

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/lab/aged"
	"github.com/kelpiehq/kelpie/internal/lab/callcount"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
)

const (
	fleetGap      = 40 * time.Millisecond // between two nodes
	fleetPatience = time.Minute
)

// fleetRun is one run of a case with one system.
type fleetRun struct {
	*fleetCase
	system  fleetSystem
	redis   *redis.Client // past the proxy
	counter *callcount.Proxy
	fail    context.CancelCauseFunc

	mu    sync.Mutex
	last  uint64               // the number of the last job, which its payload begins with
	due   map[uint64]time.Time // of the jobs that have not started
	waits []time.Duration      // since takeWaits
}

// run adds the figures of one run to a result. It empties the Redis of the bench afterwards.
func (c *fleetCase) run(ctx context.Context, address, label string, watch time.Duration, res *result) (err error) {
	o, err := redisurl.ParseURL(address)
	if err != nil {
		return err
	}
	r := &fleetRun{fleetCase: c, redis: redis.NewClient(&redis.Options{Addr: o.Addr}), due: map[uint64]time.Time{}}
	defer func() { err = errors.Join(err, r.redis.FlushAll(context.WithoutCancel(ctx)).Err(), r.redis.Close()) }()
	if label == "kelpie" {
		queues := c.queueNames()
		if c.limit > 0 { // the running jobs would use up the limit of the first queue
			queues = queues[1:]
		}
		stopAging, err := aged.Prepare(ctx, r.redis, "kelpie", queues...)
		if err != nil {
			return err
		}
		defer stopAging()
	}
	if r.counter, err = callcount.Start(o.Addr, c.rtt); err != nil {
		return err
	}
	defer r.counter.Close()
	var closeSystem func() error
	if r.system, closeSystem, err = c.open(ctx, label, r.counter.Addr()); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, closeSystem()) }()

	var running sync.WaitGroup
	defer running.Wait()
	ctx, r.fail = context.WithCancelCause(ctx)
	defer r.fail(nil)
	r.startNodes(ctx, &running)
	r.await(ctx, "all nodes have joined", func() bool { return r.system.isComplete(ctx) })
	for range c.backlog {
		r.enqueue(ctx, c.queueNames()[0], 0)
	}
	warmUp := watch * 6 / 10
	var load sync.WaitGroup
	load.Go(func() { r.trickle(ctx, warmUp+watch) })
	pause(ctx, warmUp)
	r.count(ctx, label, watch, res)
	load.Wait()
	r.await(ctx, "all jobs have started", func() bool { return c.backlog > 0 || r.waiting() == 0 })
	return context.Cause(ctx)
}

// startNodes starts the nodes one by one, and stops them so when ctx ends. All at once would overload
// a small machine.
func (r *fleetRun) startNodes(ctx context.Context, running *sync.WaitGroup) {
	for i := 0; i < r.nodes && ctx.Err() == nil; i++ {
		life, stop := context.WithCancel(context.WithoutCancel(ctx))
		context.AfterFunc(ctx, func() { time.AfterFunc(time.Duration(r.nodes-i)*fleetGap, stop) })
		running.Go(func() { r.fail(r.system.runNode(life, i, func(payload []byte) { r.handle(ctx, payload) })) })
		r.await(ctx, "all nodes have started", func() bool { return r.system.started(ctx) > i })
		pause(ctx, fleetGap)
	}
}

// count measures for a while.
func (r *fleetRun) count(ctx context.Context, label string, watch time.Duration, res *result) {
	r.counter.Take()
	r.takeWaits()
	before, began := r.redisCPU(ctx), time.Now()
	pause(ctx, watch)
	cpu, seconds := r.redisCPU(ctx)-before, time.Since(began).Seconds()
	rates, waits := r.counter.Take(), r.takeWaits()
	if ctx.Err() != nil {
		return
	}
	res.put(label, fleetCPU, false, 100*cpu/seconds)
	res.put(label, "jobs/s", true, float64(len(waits))/seconds)
	if len(waits) > 0 {
		slices.Sort(waits)
		res.put(label, "wait p50 ms", false, 1000*waits[len(waits)/2].Seconds())
		res.put(label, "wait p99 ms", false, 1000*waits[len(waits)*99/100].Seconds())
	}
	res.put(label, "calls/s", false, rates.Calls)
	res.put(label, "kB/s", false, rates.KB)
	res.put(label, "connections", false, float64(rates.Connections))
	if label == "kelpie" {
		res.put(label, "exchanges/s", false, rates.Exchanges)
		res.put(label, "empty exchanges/s", false, rates.Empty)
	}
}

// redisCPU returns the seconds that Redis has computed since its start.
func (r *fleetRun) redisCPU(ctx context.Context) (sum float64) {
	info := r.redis.InfoMap(ctx, "cpu")
	for _, name := range []string{"used_cpu_sys", "used_cpu_user"} {
		seconds, err := strconv.ParseFloat(info.Item("CPU", name), 64)
		if err != nil {
			r.fail(fmt.Errorf("read the CPU time of Redis: %w", errors.Join(info.Err(), err)))
		}
		sum += seconds
	}
	return sum
}

// trickle enqueues single jobs for a while. All runs have the same times, queues and delays.
func (r *fleetRun) trickle(ctx context.Context, length time.Duration) {
	var calls sync.WaitGroup
	defer calls.Wait()
	random, names, began := rand.New(rand.NewPCG(1, 1)), r.queueNames(), time.Now()
	for at := 0.0; r.jobs > 0 && at < length.Seconds() && ctx.Err() == nil; at += random.ExpFloat64() / r.jobs {
		pause(ctx, time.Duration(at*float64(time.Second))-time.Since(began))
		name, delay := names[random.IntN(len(names))], time.Duration(0)
		if random.Float64() < r.delayed {
			delay = time.Duration(1000+random.IntN(4000)) * time.Millisecond
		}
		calls.Go(func() { r.enqueue(ctx, name, delay) })
	}
}

func (r *fleetRun) enqueue(ctx context.Context, name string, delay time.Duration) {
	payload := make([]byte, r.size)
	r.mu.Lock()
	r.last++
	r.due[r.last] = time.Now().Add(delay)
	binary.BigEndian.PutUint64(payload, r.last)
	r.mu.Unlock()
	if err := r.system.enqueue(ctx, name, payload, delay); err != nil {
		r.fail(err)
	}
}

func (r *fleetRun) handle(ctx context.Context, payload []byte) {
	number := binary.BigEndian.Uint64(payload)
	r.mu.Lock()
	due, isFirst := r.due[number]
	delete(r.due, number)
	r.waits = append(r.waits, max(time.Since(due), 0))
	r.mu.Unlock()
	if !isFirst {
		r.fail(fmt.Errorf("job %d was handled twice", number))
	}
	pause(ctx, r.work)
}

func (r *fleetRun) takeWaits() (waits []time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	waits, r.waits = r.waits, nil
	return waits
}

func (r *fleetRun) waiting() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return len(r.due)
}

// await fails the run unless a condition comes true.
func (r *fleetRun) await(ctx context.Context, what string, condition func() bool) {
	for began := time.Now(); ctx.Err() == nil && !condition(); pause(ctx, 5*time.Millisecond+time.Since(began)/8) {
		if time.Since(began) > fleetPatience {
			r.fail(fmt.Errorf("not %s after %v", what, fleetPatience))
		}
	}
}

// pause waits, at most until ctx ends.
func pause(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
