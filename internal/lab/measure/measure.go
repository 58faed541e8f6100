// Package measure measures what a job system does on a given Redis. It has all
// measures of kelpie bench. test/bench/peers runs some of them on other job
// systems too, see System.
//
//	Run ─ measure ─ round ─┬ fill     enqueue what the run needs, straight to Redis
//	                       ├ read     INFO before
//	                       ├ the part that is measured
//	                       ├ read     INFO after: the difference is the cost
//	                       ├ judge    was each accepted job delivered exactly once
//	                       └ sweep    remove every key
//
// Each measure runs as often as Options.Runs says. Some first run a fifth of their
// jobs to warm up. Each run starts with an empty namespace and gives one number. The
// figure of the measure is the median of them, with the lowest and the highest.
// Times go into an HdrHistogram (three digits); their percentiles are those of all
// runs together.
//
// # What is counted
//
// Each payload begins with the number of its job. A ledger knows which numbers Redis
// accepted and how often each reached a handler. All jobs are delivered in the end,
// also where only enqueueing was measured, so every run ends with a verdict.
//
//   - drain: the queues are paused while they are filled and the nodes start. The
//     time runs from the call that resumes the first queue until Redis has counted
//     the last job as completed. Gossip is off. The nodes are in this process or in
//     child processes (see Work), which report every 5 ms how many handlers they
//     started. With Options.Groups that time includes the sorting of the jobs into
//     their groups.
//   - enqueue: from the first call to the return of the last.
//   - flow: from the first call until the last job is completed. The workers run all the time.
//   - trickle: each producer is a child process that sends one job at a random moment
//     of every 50 ms. The cost includes the periodic work of the node.
//   - pickup: from the call of Enqueue to the first line of the handler, both in
//     this process. The next job comes 2 to 5 ms after the last one started.
//   - lateness: both times are those of Redis's clock. It is compared with this
//     machine's clock before and after; the quickest of 50 answers limits the error.
//     A job is early if its fence, which is the time of the claim by Redis's clock,
//     is below its due time, or if it starts earlier than that error allows.
//   - memory: used_memory with the jobs in a state, less used_memory before,
//     divided by the jobs. Buffers of connections are part of it, which shows with a
//     few thousand jobs and not with 100,000.
//   - recovery: from the kill to the first line of the handler of the last job. The
//     killed node is a child process, the one that takes over is in this process.
//     Both have the defaults of a node. The kill comes at any moment between two
//     heartbeats.
//   - idle: total_reads_processed, less the reading itself.
//   - limit: PING and a script without any of Kelpie, which shows what is possible.
//
// Before the measures, single reads and writes show what a call waits for, see Delays.
//
// The cost of a run is that of the whole Redis between two readings, so other users
// of it count too. On a cluster it is the sum over the masters.
//
// With Options.RTT, what is measured goes through a proxy in this process. Filling
// and reading do not. The proxy needs CPU as well. Timers are exact to about a
// millisecond; PING in limit shows the true round-trip time.
//
// Not promised: that a figure of one machine says something about another, or that a
// busy machine gives the same figure twice. A bench that is ended by kill -9 leaves
// its keys, all below its prefix; its processes end with it.
package measure

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/lab/aged"
	"github.com/kelpiehq/kelpie/queue"
)

// Errors of Run.
var (
	ErrOptions = errors.New("bad options")                                       // nothing was done; the text names every fault
	ErrLost    = errors.New("not every accepted job was delivered exactly once") // the Report says where
)

// About describes a measure.
type About struct {
	Name  string `json:"name"`
	Short string `json:"short"` // one line
}

// definition is a measure with the function that runs it once.
type definition struct {
	About
	warmup bool // a smaller run comes first, which does not count
	run    func(context.Context, *round) ([]outcome, error)
}

var catalogue = []definition{
	{About{"limit", "what this Redis does at most: PING one by one, and a script of three writes from 50 connections, plain and 16 at a time"}, true, limit},
	{About{"enqueue-single", "one caller that enqueues one by one"}, true, enqueueSingle},
	{About{"enqueue", "50 callers at a time that enqueue one by one"}, true, enqueueConcurrent},
	{About{"enqueue-bulk", "one caller that enqueues 1,000 at a time"}, true, enqueueBulk},
	{About{"drain", "claiming, running and acknowledging jobs that do nothing, from a full queue"}, true, drain},
	{About{"drain-json", "the same with handlers that decode their JSON payload into a struct"}, true, drainJSON},
	{About{"trickle", "what a job costs Redis when 10 processes send 20 jobs a second each to one node"}, false, trickle},
	{About{"pickup", "from the call of enqueue to the start of the handler, on an idle node"}, false, pickup},
	{About{"lateness", "from a delayed job's due time to the start of its handler, by Redis's clock"}, false, lateness},
	{About{"memory", "what a job takes of Redis's memory, by state"}, false, memory},
	{About{"recovery", "from kill -9 of a process to the start of the last job that it held, elsewhere"}, false, recovery},
	{About{"idle", "what a node without work asks of Redis"}, false, idle},
}

// known has one more measure, which only test/bench/peers asks for.
var known = append(slices.Clip(catalogue), definition{About{Name: "flow"}, true, flow})

// Catalogue lists every measure in the order in which they run.
func Catalogue() []About {
	all := make([]About, len(catalogue))
	for i, m := range catalogue {
		all[i] = m.About
	}
	return all
}

// patience is how long to wait for something that takes moments. If no handler starts
// for so long, missing jobs count as lost. No lease of a node is that long.
const patience = 30 * time.Second

// bench is one Run.
type bench struct {
	o        Options
	other    *otherSystem          // nil: Kelpie is measured
	rdb      redis.UniversalClient // straight to Redis, for what is not measured
	address  string                // for what is measured; that of the proxy with Options.RTT
	masters  int                   // 0 without a cluster
	children *process.Group
	progress progress
	quiet    time.Duration // patience while jobs are awaited
}

// Run measures. It blocks, and leaves Redis as it found it, also when ctx ends. With
// ErrLost, and when ctx ends, the Report has what was measured until then. Other
// errors are ErrOptions, those of Redis, and those of child processes.
func Run(ctx context.Context, o Options) (*Report, error) {
	o = o.withDefaults()
	if err := o.check(); err != nil {
		return nil, err
	}
	rdb, err := queue.Open(o.Redis)
	if err != nil {
		return nil, err
	}
	defer rdb.Close()
	return newBench(o, rdb).run(ctx)
}

func newBench(o Options, rdb redis.UniversalClient) *bench {
	b := &bench{o: o, rdb: rdb, address: o.Redis, quiet: patience, progress: progress{report: o.Progress}}
	if o.System != nil {
		b.other = &otherSystem{System: o.System, due: map[int]time.Time{}}
	}
	return b
}

func (b *bench) run(ctx context.Context) (_ *Report, err error) {
	start, cores := time.Now(), readProcessors()
	r := &Report{At: start.UTC(), Kelpie: b.o.Version, Machine: ThisMachine(), Options: b.o, Measures: []Measure{}}
	jobs, err := queue.New(b.rdb, queue.Options{Prefix: b.o.Prefix})
	if err != nil {
		return nil, err
	}
	defer jobs.Close()
	if r.Server, err = describe(ctx, b.rdb, jobs, b.o.Redis); err != nil {
		return nil, err
	}
	b.masters = r.Server.Masters
	stopProxy, err := b.startProxy(ctx)
	if err != nil {
		return nil, err
	}
	defer stopProxy()
	defer func() {
		if b.children != nil {
			err = errors.Join(err, b.children.Close())
		}
		err = errors.Join(err, b.sweep(ctx))
		r.Took, r.Machine.Stolen = time.Since(start).Seconds(), readProcessors().stolenSince(cores)
	}()
	if b.other == nil && !r.Server.Embedded {
		r.Delays = b.measureDelays(ctx)
	}
	for i, name := range b.o.Measures {
		b.progress.measure(name, i, len(b.o.Measures), b.o.Runs)
		found, err := b.measure(ctx, name)
		r.Measures = append(r.Measures, found...)
		if err != nil {
			return r, fmt.Errorf("%s: %w", name, err)
		}
	}
	return r, r.exact()
}

// startProxy puts the proxy between, if Options.RTT asks for one.
func (b *bench) startProxy(ctx context.Context) (stop func(), err error) {
	if b.o.RTT == 0 {
		return func() {}, nil
	}
	p, err := newRTTProxy(b.o.Redis, b.o.RTT)
	if err != nil {
		return nil, err
	}
	if b.address, err = p.through(b.o.Redis); err != nil {
		p.listener.Close()
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // nodes need it until they have drained
	var serving sync.WaitGroup
	serving.Go(func() { p.run(ctx) })
	stop = func() { cancel(); serving.Wait() }
	far, err := queue.Open(b.address)
	if err != nil {
		stop()
		return nil, err
	}
	defer far.Close()
	if err := p.calibrate(ctx, far, b.rdb); err != nil {
		stop()
		return nil, err
	}
	return stop, nil
}

// measure runs one of the catalogue as often as asked for.
func (b *bench) measure(ctx context.Context, name string) ([]Measure, error) {
	m := known[slices.IndexFunc(known, func(d definition) bool { return d.Name == name })]
	first := 1
	if m.warmup {
		first = 0
	}
	var all [][]outcome
	for n := first; n <= b.o.Runs; n++ {
		b.progress.run(n)
		found, err := b.round(ctx, m, n)
		if err != nil {
			return fold(name, all), err
		}
		for i := range found {
			found[i].warmup = n == 0
			if b.o.RTT > 0 {
				found[i].label += fmt.Sprintf(", %v further away", b.o.RTT)
			}
		}
		all = append(all, found)
	}
	return fold(name, all), nil
}

// round is one run of a measure. It starts with an empty namespace.
type round struct {
	*bench
	n    int                   // 0: it warms up
	wire redis.UniversalClient // for what is measured
	jobs *queue.Client         // over wire
	ops  *queue.Client         // over rdb, for what is not measured
	fail func(error)           // ends the round because of an error

	decode bool // payloads are JSON, and handlers decode them
}

// round makes one run and removes its keys.
func (b *bench) round(ctx context.Context, m definition, n int) (found []outcome, err error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	wire, err := queue.Open(b.address, func(o *redis.Options) { o.PoolSize = max(o.PoolSize, b.o.Callers) })
	if err != nil {
		return nil, err
	}
	r := &round{bench: b, n: n, wire: wire, fail: func(err error) { cancel(err) }}
	defer func() { err = errors.Join(err, wire.Close(), b.sweep(ctx)) }()
	for _, one := range []struct {
		client **queue.Client
		rdb    redis.UniversalClient
	}{{&r.jobs, wire}, {&r.ops, b.rdb}} {
		if *one.client, err = queue.New(one.rdb, queue.Options{Prefix: b.o.Prefix}); err != nil {
			return nil, err
		}
		defer (*one.client).Close()
	}
	// The measure memory divides by the number of its jobs, so it needs a queue without others.
	if b.o.Aged && b.other == nil && m.Name != "memory" {
		stop, err := aged.Prepare(ctx, b.rdb, b.o.Prefix, r.queues()...)
		if err != nil {
			return nil, err
		}
		defer stop()
	}
	if found, err = m.run(ctx, r); err != nil && ctx.Err() != nil {
		err = context.Cause(ctx) // other errors follow from it
	}
	return found, err
}

// count is how many jobs a run has: all, or a fifth of them to warm up.
func (r *round) count(jobs int) int {
	if r.n == 0 {
		return max(jobs/5, 1)
	}
	return jobs
}

// queues names the queues of a measure.
func (r *round) queues() []string { return spreadQueues(r.ops.Store(), r.o.Queues, r.masters) }

// concurrently calls do in n goroutines and returns the first error, which ends the
// others.
func concurrently(ctx context.Context, n int, do func(context.Context) error) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	var all sync.WaitGroup
	for range n {
		all.Go(func() {
			if err := do(ctx); err != nil {
				cancel(err)
			}
		})
	}
	all.Wait()
	return context.Cause(ctx)
}

// pause waits for d or returns the cause of ctx's end.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
