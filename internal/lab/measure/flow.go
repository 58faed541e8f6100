package measure

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// The measure "flow" times jobs from end to end: callers enqueue while the workers are already running, so both
// compete for Redis as they do in production. The measures "enqueue" and "drain" each time only one of these sides.
// Only the comparison with other job systems (test/bench/peers) uses this measure. It has nothing to do with
// Kelpie's flows, which are graphs of jobs.

// flow starts the workers, runs the measure, and checks that each job was delivered once.
func flow(ctx context.Context, r *round) ([]outcome, error) {
	l, queues := newLedger(1+r.count(r.o.Jobs)), []string{"q0"}
	w, err := r.drainWorkers(ctx, l, queues)
	if err != nil {
		return nil, err
	}
	var found []outcome
	if err = w.begin(); err == nil {
		found, err = r.flow(ctx, l, queues)
	}
	if err := errors.Join(err, w.stop()); err != nil {
		return nil, err
	}
	found[0].found = l.judge() // only after stop, because a child process sends its tally when it stops
	return found, nil
}

// flow returns two throughputs: from the first enqueue to the last completion, and of the enqueues alone. Job 0 is
// sent beforehand to prove that the workers are ready, and does not count.
func (r *round) flow(ctx context.Context, l *ledger, queues []string) ([]outcome, error) {
	jobs, options := len(l.starts)-1, spread(queues, queue.JobOptions{})
	if err := r.fill(ctx, l, 0, 1, options); err != nil {
		return nil, err
	}
	if err := errors.Join(r.awaitEnds(ctx, l, queues, 1), pause(ctx, startTime)); err != nil {
		return nil, err
	}
	before, err := r.read(ctx)
	if err != nil {
		return nil, err
	}
	start := time.Now()
	sent, _, err := r.sendAll(ctx, "enqueue", jobs, r.o.Callers, r.o.Batch, func() sender {
		requests := r.requests(min(r.o.Batch, jobs), options)
		return func(ctx context.Context, from, n int) error { return r.send(ctx, r.jobs, l, requests[:n], 1+from) }
	})
	if err == nil {
		err = r.awaitEnds(ctx, l, queues, 1+jobs)
	}
	if err != nil {
		return nil, err
	}
	took := time.Since(start)
	after, err := r.read(ctx)
	cost := before.cost(after, jobs)
	label := fmt.Sprintf("from %d callers, %d at a time, to the end", r.o.Callers, r.o.Batch)
	return []outcome{
		{label: label, unit: "jobs/s", better: Higher, value: float64(jobs) / took.Seconds(), cost: &cost},
		{label: "the callers alone", variant: "inserted", unit: "jobs/s", better: Higher, value: float64(jobs) / sent.Seconds()},
	}, err
}

// awaitEnds waits until the given number of jobs has completed. If jobs are lost, it gives up without an error,
// because the ledger reports lost jobs.
func (r *round) awaitEnds(ctx context.Context, l *ledger, queues []string, jobs int) error {
	if err := r.await(ctx, l, l.reach(jobs)); err != nil || int(l.handled.Load()) < jobs {
		return err
	}
	return r.settled(ctx, queues, jobs)
}
