package measure

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Two measures answer how promptly a job starts. "pickup" times the way from an enqueue to the handler on an idle
// node. "lateness" times how long after its due time a delayed job starts, while many other jobs are due in a year.
//
// Due times follow the clock of Redis, but the handler reads the clock of this machine, and a difference of one
// millisecond would distort the result. So "lateness" compares the two clocks before and after the run, and
// corrects for their difference.

// skipped is how many pickups at the beginning are a warm-up and do not count.
const skipped = 20

// pickup measures how soon an idle node starts a job.
func pickup(ctx context.Context, r *round) ([]outcome, error) {
	queues, jobs := r.queues(), skipped+r.o.Samples
	w := newStopwatch(jobs)
	s := spec{Redis: r.address, Prefix: r.o.Prefix, Name: "idle", Nodes: 1, Workers: 10, Queues: queues, Gossip: "off"}
	nodes, err := startWorkers(ctx, s, w.handle, r.other, r.fail)
	if err != nil {
		return nil, err
	}
	times := newTimes()
	if err = errors.Join(nodes.begin(), r.waitForNodes(ctx, 1, false)); err == nil {
		err = r.pickups(ctx, w, queues, times)
	}
	if err = errors.Join(err, nodes.stop()); err != nil {
		return nil, err
	}
	label := "pickup by an idle node"
	if len(queues) > 1 {
		label += fmt.Sprintf(" of %d queues", len(queues))
	}
	return []outcome{{
		label: label, unit: "ms", better: Lower, of: "p99", value: millis(times.ValueAtQuantile(99)), times: times, found: w.judge(),
	}}, nil
}

// pickups enqueues the jobs one by one, each 2 to 5 ms after the previous job started. The pause is random, because
// a fixed pause could fall into step with periodic work of the node and hide it.
func (r *round) pickups(ctx context.Context, w *stopwatch, queues []string, times *hdrhistogram.Histogram) error {
	if err := pause(ctx, startTime); err != nil {
		return err
	}
	defer r.progress.step("pick up", len(w.first), func() int { return int(w.handled.Load()) })()
	for n := range w.first {
		started := w.reach(n + 1)
		request := r.requests(1, func(int) queue.JobOptions { return queue.JobOptions{Queue: queues[rand.IntN(len(queues))]} })
		sent := time.Now()
		if err := r.send(ctx, r.jobs, w.ledger, request, n); err != nil {
			return err
		}
		if err := r.await(ctx, w.ledger, started); err != nil {
			return err
		}
		at := w.of(n).at
		if at.IsZero() {
			return nil // the job is lost, which the ledger reports, so further jobs are pointless
		}
		if n >= skipped {
			record(times, at.Sub(sent))
		}
		if err := pause(ctx, 2*time.Millisecond+rand.N(3*time.Millisecond)); err != nil {
			return err
		}
	}
	return nil
}

// lateness measures how late delayed jobs start.
func lateness(ctx context.Context, r *round) ([]outcome, error) {
	queues, jobs := r.queues(), r.o.Samples
	if err := store.Of(r.ops).Register(ctx, queues...); err != nil {
		return nil, err
	}
	inAYear := func(n int) queue.JobOptions {
		return queue.JobOptions{Queue: queues[n%len(queues)], Delay: 365*24*time.Hour + rand.N(24*time.Hour)}
	}
	if err := r.fill(ctx, newLedger(r.o.Far), 0, r.o.Far, inAYear); err != nil {
		return nil, err
	}
	w := newStopwatch(jobs)
	s := spec{Redis: r.address, Prefix: r.o.Prefix, Name: "delayed", Nodes: 1, Workers: 100, Queues: queues, Gossip: "off"}
	nodes, err := startWorkers(ctx, s, w.handle, r.other, r.fail)
	if err != nil {
		return nil, err
	}
	var o outcome
	if err = errors.Join(nodes.begin(), r.waitForNodes(ctx, 1, false)); err == nil {
		o, err = r.lateness(ctx, w, queues)
	}
	if err = errors.Join(err, nodes.stop()); err != nil {
		return nil, err
	}
	left, err := r.unfinished(ctx, queues)
	if err != nil {
		return nil, err
	}
	o.found = w.judge()
	o.found.lost += max(r.o.Far-left, 0)
	if r.o.Far > 0 {
		o.label += fmt.Sprintf(", %d more delayed", r.o.Far)
	}
	return []outcome{o}, nil
}

// lateness enqueues the jobs and waits until they have started.
func (r *round) lateness(ctx context.Context, w *stopwatch, queues []string) (outcome, error) {
	before, err := r.compareClocks(ctx, queues)
	if err != nil {
		return outcome{}, err
	}
	// lead is the shortest delay. It should be long enough to store the last job before the first is due.
	lead := 500*time.Millisecond + time.Duration(len(w.first))*20*time.Microsecond + 2*r.o.RTT
	soon := func(n int) queue.JobOptions {
		return queue.JobOptions{Queue: queues[n%len(queues)], Delay: lead + rand.N(r.o.Spread)}
	}
	if err := r.fill(ctx, w.ledger, 0, len(w.first), soon); err != nil {
		return outcome{}, err
	}
	defer r.progress.step("wait for due times", len(w.first), func() int { return int(w.handled.Load()) })()
	if err := awaitFor(ctx, w.ledger, w.reach(len(w.first)), lead+r.o.Spread+r.quiet); err != nil {
		return outcome{}, err
	}
	after, err := r.compareClocks(ctx, queues)
	if err != nil {
		return outcome{}, err
	}
	for i := range before {
		before[i] = before[i].middle(after[i])
	}
	return w.lateness(before...), nil
}

// lateness computes the outcome from the recorded starts. A job is early if its fence, which is the time of its
// claim in µs by the clock of Redis, is before its due time. It is also early if its handler started too soon by
// more than the error of the clock. There is one clock for each queue, and job n was in queue n modulo their
// number.
func (w *stopwatch) lateness(clocks ...clock) outcome {
	o := outcome{label: "lateness of delayed jobs", unit: "ms", better: Lower, of: "p99", times: newTimes()}
	for n := range w.first {
		s := w.of(n)
		if s.at.IsZero() {
			continue
		}
		c := clocks[n%len(clocks)]
		late := c.late(s.at, s.due)
		if s.fence < s.due.UnixMicro() || late < -c.error {
			o.early++
		}
		record(o.times, late)
	}
	o.value = millis(o.times.ValueAtQuantile(99))
	if c := slices.MaxFunc(clocks, func(a, b clock) int { return cmp.Compare(a.error, b.error) }); c.error > time.Millisecond/2 {
		o.notes = append(o.notes, fmt.Sprintf("the clock of Redis is known to %v only", c.error.Round(10*time.Microsecond)))
	}
	return o
}

// unfinished counts the jobs that are still stored after the measured jobs have run. These should be the jobs that
// are due in a year.
func (r *round) unfinished(ctx context.Context, queues []string) (n int, err error) {
	if r.other != nil {
		return r.other.Unfinished(ctx)
	}
	all, err := store.Of(r.ops).Describe(ctx, queues...)
	for _, q := range all {
		n += int(q.Delayed)
	}
	return n, err
}

// clock converts times of this machine into times of Redis.
type clock struct {
	ahead time.Duration // how far the clock of Redis is ahead of this machine's
	error time.Duration // the largest error of ahead, if both clocks run equally fast
}

// compareClocks returns, for each queue, how the clock of its Redis master differs from this machine's. For another
// job system there is no difference, because its due times come from this machine's clock.
func (r *round) compareClocks(ctx context.Context, queues []string) (clocks []clock, err error) {
	if r.other != nil {
		return []clock{{}}, nil
	}
	known := map[*store.ServerClock]clock{}
	for _, q := range queues {
		server := store.Of(r.ops).ClockOf(q)
		if _, ok := known[server]; !ok {
			if known[server], err = compareClock(ctx, store.Of(r.ops), q); err != nil {
				return nil, err
			}
		}
		clocks = append(clocks, known[server])
	}
	return clocks, nil
}

// compareClock asks Redis for its time 50 times, and uses the quickest answer, because that has the smallest error.
func compareClock(ctx context.Context, s *store.Store, queue string) (clock, error) {
	best := clock{error: time.Hour}
	for range 50 {
		sent := time.Now()
		there, err := s.NowOf(ctx, queue)
		took := time.Since(sent)
		if err != nil {
			return best, fmt.Errorf("ask Redis for its time: %w", err)
		}
		if took/2 < best.error {
			best = clock{ahead: there.Sub(sent.Add(took / 2).Round(0)), error: took / 2}
		}
	}
	return best, nil
}

// late returns how long after due the time at is. at is a time of this machine, and due is a time of Redis.
func (c clock) late(at, due time.Time) time.Duration { return at.Round(0).Add(c.ahead).Sub(due) }

// middle returns the average of two comparisons. If they differ, one of the clocks ran faster or was set in
// between, so half of their difference is added to the error.
func (c clock) middle(later clock) clock {
	apart := (later.ahead - c.ahead) / 2
	return clock{ahead: c.ahead + apart, error: max(c.error, later.error) + apart.Abs()}
}
