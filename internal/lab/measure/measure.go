// Package measure runs the benchmarks of "kelpie bench" against a given Redis. Each benchmark is called a measure,
// and one run of a measure is a round. The program in test/bench/peers runs some of the same measures on other job
// systems, so that their figures can be compared with Kelpie's (see System).
//
//	Run ─ measure ─ round ─┬ fill     enqueue what the run needs, straight to Redis
//	                       ├ read     INFO before
//	                       ├ the part that is measured
//	                       ├ read     INFO after: the difference is the cost
//	                       ├ judge    was each accepted job delivered exactly once
//	                       └ sweep    remove every key
//
// Each measure runs as often as Options.Runs says. Some first warm up with a fifth of their jobs. Each run starts
// with an empty namespace and gives one number. The report shows the median of these numbers, with the lowest and
// the highest. Times go into an HdrHistogram with three significant digits, and their percentiles cover all runs
// together.
//
// # What is counted
//
// Each payload begins with the number of its job. A ledger records which numbers Redis accepted and how often each
// reached a handler. Even a measure that times only enqueues delivers its jobs afterwards, so that it can check
// that none was lost.
//
//   - drain: the queues are paused while they are filled and the nodes start. The time runs from the call that
//     resumes the first queue until Redis has counted the last job as completed. Gossip is off. The nodes run in
//     this process, or in child processes (see Work) that report every 5 ms how many handlers they have started.
//     With Options.Groups, the time includes sorting the jobs into their groups.
//   - enqueue: the time runs from the first call until the last call returns.
//   - flow: the time runs from the first call until the last job is completed. The workers run throughout.
//   - trickle: each producer is a child process that sends one job at a random moment in every 50 ms. The cost
//     includes the periodic work of the node.
//   - pickup: the time runs from the call of Enqueue to the first line of the handler, both in this process. The
//     next job is sent 2 to 5 ms after the previous job started.
//   - lateness: the due time and the start are both taken by the clock of Redis. That clock is compared with this
//     machine's clock before and after the run, and the quickest of 50 answers limits the error. A job is early if
//     its fence, which is the time of its claim by the clock of Redis, is before its due time, or if it starts
//     earlier than that error can explain.
//   - memory: the growth of Redis's used_memory with all jobs in one state, divided by the number of jobs. It
//     includes the buffers of connections, which distort the figure for a few thousand jobs but not for 100,000.
//   - recovery: the time runs from the kill to the first line of the last job's handler. The killed node is a child
//     process, and the node that takes over runs in this process. Both use the default settings of a node. The kill
//     comes at a random moment between two heartbeats.
//   - idle: the growth of Redis's total_reads_processed, without the bench's own INFO call.
//   - limit: PING and a script that uses nothing of Kelpie, which show what this Redis can do at best.
//
// Before the measures, single reads and writes show what a call waits for (see Delays).
//
// The cost of a run is what the whole Redis spent between two calls of INFO, so other users of that Redis count
// too. On a Redis Cluster it is the sum over the masters.
//
// With Options.RTT, the measured calls go through a proxy in this process that delays them. The calls that fill
// queues or read INFO bypass it. The proxy needs CPU as well, and its timers are exact only to about a millisecond,
// so the PING of "limit" shows the true round-trip time.
//
// A figure from one machine says little about another, and a busy machine may not give the same figure twice. If a
// bench is ended by kill -9, its child processes end with it, but its keys stay in Redis, all under its prefix.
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
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Errors of Run.
var (
	ErrOptions = errors.New("bad options")                                       // nothing was done; the text lists all mistakes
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

// catalogue lists the measures of "kelpie bench". The boolean in each row says whether a warm-up comes first.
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

// known is the catalogue plus the measure "flow", which only test/bench/peers uses.
var known = append(slices.Clip(catalogue), definition{About{Name: "flow"}, true, flow})

// Catalogue lists every measure in the order in which they run.
func Catalogue() []About {
	all := make([]About, len(catalogue))
	for i, m := range catalogue {
		all[i] = m.About
	}
	return all
}

// patience is the timeout for anything that normally takes moments. If no handler starts for this long, the missing
// jobs count as lost. It is longer than the lease of a node, so a recovery fits into it.
const patience = 30 * time.Second

// bench holds the state of one call of Run.
type bench struct {
	o        Options
	other    *otherSystem          // nil if Kelpie itself is measured
	rdb      redis.UniversalClient // a direct connection, for calls that are not measured
	address  string                // for measured calls; the proxy's address with Options.RTT
	masters  int                   // 0 without a cluster
	children *process.Group
	progress progress
	quiet    time.Duration // after this long without a start, missing jobs count as lost
}

// Run runs the measures, and blocks until they are done. It removes its keys from Redis, even if ctx ends early. In
// that case, and with ErrLost, the Report contains what was measured until then. Any other error is ErrOptions, or
// comes from Redis or from a child process.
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

// startProxy starts the proxy that lengthens round trips, if Options.RTT is set, and points b.address at it.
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
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx)) // the nodes need the proxy until they have drained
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

// measure runs the named measure Options.Runs times, after its warm-up if it has one, and combines the results.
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
	n    int                   // the number of the run; 0 is the warm-up
	wire redis.UniversalClient // the connection for measured calls
	jobs *queue.Client         // the client that uses wire
	ops  *queue.Client         // the client that uses rdb, for calls that are not measured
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
		err = context.Cause(ctx) // the other errors are only consequences of this cause
	}
	return found, err
}

// count returns how many jobs this run uses: all of them, or a fifth in a warm-up.
func (r *round) count(jobs int) int {
	if r.n == 0 {
		return max(jobs/5, 1)
	}
	return jobs
}

// queues names the queues of a measure.
func (r *round) queues() []string { return spreadQueues(store.Of(r.ops), r.o.Queues, r.masters) }

// concurrently calls do in n goroutines, and waits for them. The first error cancels the context of the other
// calls, and is returned.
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

// pause waits for d. If ctx ends first, it returns the cause.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
