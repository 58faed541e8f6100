package measure

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// flow measures how fast jobs get from their callers to their end, while the workers run.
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
	found[0].found = l.judge() // a child process sends its tally when it stops
	return found, nil
}

// flow returns two throughputs: from end to end (first enqueue to last completion), and of the enqueues alone.
// Job 0 does not count: it shows that the workers are ready.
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

// awaitEnds waits until so many jobs have completed. It also returns if some are lost: the ledger
// says so.
func (r *round) awaitEnds(ctx context.Context, l *ledger, queues []string, jobs int) error {
	if err := r.await(ctx, l, l.reach(jobs)); err != nil || int(l.handled.Load()) < jobs {
		return err
	}
	return r.settled(ctx, queues, jobs)
}
