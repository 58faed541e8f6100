package measure

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// The measure "drain" answers how many jobs a second the nodes can run when the producers are no bottleneck. It
// fills paused queues and starts the nodes, neither of which is timed. Then it resumes the queues, and times how
// long it takes until Redis has counted the jobs as completed. The handlers do nothing, so the figure shows the
// cost of Kelpie alone.

// startTime is how long the bench waits after nodes have started, so that their start-up work is not measured.
const startTime = 300 * time.Millisecond

// drain measures how fast nodes run jobs that are already waiting.
func drain(ctx context.Context, r *round) ([]outcome, error) {
	jobs, queues := r.count(r.o.Jobs), r.queues()
	l := newLedger(jobs + r.o.Backlog)
	if err := r.forEach(ctx, queues, r.ops.Pause); err != nil {
		return nil, err
	}
	options := inGroups(r.o.Groups, len(queues), spread(queues, queue.JobOptions{Retention: r.o.Retention}))
	if err := r.fill(ctx, l, 0, len(l.starts), options); err != nil {
		return nil, err
	}
	took, cost, err := r.drain(ctx, l, queues, jobs)
	if err != nil {
		return nil, err
	}
	return []outcome{{
		label: r.drainLabel(), unit: "jobs/s", better: Higher, value: float64(jobs) / took.Seconds(), cost: &cost, found: l.judge(),
	}}, nil
}

// drainJSON is drain with handlers that decode their payload.
func drainJSON(ctx context.Context, r *round) ([]outcome, error) {
	r.decode = true
	return drain(ctx, r)
}

// forEach applies change, such as a pause or a resume, to all queues, up to 20 at a time.
func (r *round) forEach(ctx context.Context, queues []string, change func(context.Context, string) error) error {
	if r.other != nil {
		return nil // another system needs no pause, because its workers take no job before begin
	}
	if err := store.Of(r.ops).Register(ctx, queues...); err != nil {
		return err
	}
	todo := make(chan string, len(queues))
	for _, q := range queues {
		todo <- q
	}
	close(todo)
	return concurrently(ctx, min(len(queues), 20), func(ctx context.Context) error {
		for q := range todo {
			if err := change(ctx, q); err != nil {
				return err
			}
		}
		return nil
	})
}

// drainWorkers starts the nodes that run the jobs: in this process, or in Options.Processes child processes.
func (r *round) drainWorkers(ctx context.Context, l *ledger, queues []string) (workers, error) {
	s := spec{Redis: r.address, Prefix: r.o.Prefix, Name: "bench", Nodes: r.o.Nodes, Workers: r.o.Workers, Queues: queues, Gossip: "off"}
	t := task{spec: s, Decode: r.decode}
	if r.o.Processes == 0 {
		return startWorkers(ctx, s, t.handler(l), r.other, r.fail)
	}
	all := make(children, 0, r.o.Processes)
	for i := range r.o.Processes {
		t.Name = fmt.Sprintf("bench-%d", i)
		c, err := r.startChild(ctx, l, t)
		if err != nil {
			return nil, errors.Join(err, all.stop())
		}
		all = append(all, c)
	}
	return all, nil
}

// inGroups wraps options so that the jobs of each queue are dealt out to the given number of groups in turn.
func inGroups(groups, queues int, options func(int) queue.JobOptions) func(int) queue.JobOptions {
	return func(n int) queue.JobOptions {
		o := options(n)
		if groups > 0 {
			o.Group = fmt.Sprint("tenant-", n/queues%groups)
		}
		return o
	}
}

// setGrouped sets or clears the flag by which nodes know that a queue has groups. The bench clears it until the
// clock starts. Otherwise the nodes would sort the jobs into their groups while the queue is still paused, and that
// work would be missing from the measured time.
func (r *round) setGrouped(ctx context.Context, queues []string, on bool) error {
	if r.o.Groups == 0 {
		return nil
	}
	return r.forEach(ctx, queues, func(ctx context.Context, q string) error {
		s := store.Of(r.ops)
		if on {
			return s.Redis.HSet(ctx, s.Key(q, "meta"), "grouped", "1").Err()
		}
		return s.Redis.HDel(ctx, s.Key(q, "meta"), "grouped").Err()
	})
}

// drain starts the workers, and measures the time and the cost until the given number of jobs has completed. It
// then lets the workers run the backlog too, so that the ledger can check every job.
func (r *round) drain(ctx context.Context, l *ledger, queues []string, jobs int) (took time.Duration, cost Cost, err error) {
	if err := r.setGrouped(ctx, queues, false); err != nil {
		return 0, Cost{}, err
	}
	w, err := r.drainWorkers(ctx, l, queues)
	if err != nil {
		return 0, Cost{}, err
	}
	defer func() { err = errors.Join(err, w.stop()) }()
	if err := r.waitForNodes(ctx, r.o.Nodes*max(r.o.Processes, 1), false); err != nil {
		return 0, Cost{}, err
	}
	if err := pause(ctx, startTime); err != nil {
		return 0, Cost{}, err
	}
	defer r.progress.step("drain", len(l.starts), func() int { return int(l.handled.Load()) })()
	before, err := r.read(ctx)
	if err != nil {
		return 0, Cost{}, err
	}
	start := time.Now()
	if err := r.setGrouped(ctx, queues, true); err != nil {
		return 0, Cost{}, err
	}
	if err := r.forEach(ctx, queues, r.ops.Resume); err != nil {
		return 0, Cost{}, err
	}
	if err := w.begin(); err != nil {
		return 0, Cost{}, err
	}
	if err := r.awaitEnds(ctx, l, queues, jobs); err != nil {
		return 0, Cost{}, err
	}
	took = time.Since(start)
	after, err := r.read(ctx)
	if err != nil {
		return 0, Cost{}, err
	}
	return took, before.cost(after, jobs), r.await(ctx, l, l.reach(len(l.starts)))
}

// drainLabel returns the label of the result, which names the options that affect it.
func (r *round) drainLabel() string {
	label := "drain, 1 process"
	if r.o.Processes > 1 {
		label = fmt.Sprintf("drain, %d processes", r.o.Processes)
	}
	if r.o.Nodes > 1 {
		label += fmt.Sprintf(" of %d nodes", r.o.Nodes)
	}
	label += fmt.Sprintf(", %d workers", r.o.Workers)
	if r.o.Processes > 1 {
		label += " each"
	}
	if r.decode {
		label += ", handlers decode JSON"
	}
	if r.o.Queues > 1 {
		label += fmt.Sprintf(", %d queues", r.o.Queues)
	}
	if r.o.Groups > 0 {
		label += fmt.Sprintf(", %d groups", r.o.Groups)
	}
	if r.o.Retention > 0 {
		label += fmt.Sprintf(", kept for %v", r.o.Retention)
	}
	if r.o.Backlog > 0 {
		label += fmt.Sprintf(", %d more waiting", r.o.Backlog)
	}
	return label
}
