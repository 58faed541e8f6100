package measure

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// Many applications never fill a queue. Their jobs arrive one by one from many processes, so nothing can be
// batched, and the cost of a job can differ much from that under full load. The measure "trickle" shows this case.
// Ten child processes each enqueue 20 jobs a second for one node, and the result is the CPU time that Redis spends
// on each job.

const (
	producers  = 10                    // how many child processes enqueue jobs
	trickleGap = 50 * time.Millisecond // the average time between two jobs of a producer
)

// trickle measures what a job costs Redis when jobs arrive one by one from many processes.
func trickle(ctx context.Context, r *round) (_ []outcome, err error) {
	each := 1 + int(r.o.Watch/trickleGap) // the first job opens the connection and does not count
	l := newLedger(producers * each)
	for n := range l.starts {
		l.accept(n) // accepted in advance, because a failed enqueue ends the run anyway
	}
	s := spec{Redis: r.address, Prefix: r.o.Prefix, Name: "trickle", Nodes: 1, Workers: 10, Queues: []string{"q0"}, Gossip: "off"}
	node, err := startWorkers(ctx, s, l.handle, r.other, r.fail)
	if err != nil {
		return nil, err
	}
	var all children
	defer func() { err = errors.Join(err, all.stop(), node.stop()) }()
	if err := errors.Join(node.begin(), r.waitForNodes(ctx, 1, false)); err != nil {
		return nil, err
	}
	for i := range producers {
		c, err := r.startChild(ctx, l, task{spec: s, Produce: &production{From: i * each, Jobs: each, Payload: r.o.Payload}})
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	defer r.progress.step("trickle", len(l.starts), func() int { return int(l.handled.Load()) })()
	before, err := r.readAfter(ctx, l, producers)
	if err = errors.Join(err, all.begin()); err != nil {
		return nil, err
	}
	after, err := r.readAfter(ctx, l, len(l.starts))
	if err == nil && l.judge().exact() {
		err = r.settled(ctx, s.Queues, len(l.starts))
	}
	cost := before.cost(after, len(l.starts)-producers)
	o := outcome{
		label: fmt.Sprintf("trickle of %d × %d jobs/s, Redis CPU", producers, time.Second/trickleGap),
		unit:  "µs/job", better: Lower, value: cost.CPU * 10, cost: &cost, found: l.judge(),
	}
	if cost.CPU == unknown {
		o.missing = "this Redis does not report its CPU time"
	}
	return []outcome{o}, err
}

// readAfter takes a reading once the given number of handlers has started and their results have had time to reach
// Redis. It does not ask Redis whether they have, because those calls would add to the measured cost.
func (r *round) readAfter(ctx context.Context, l *ledger, handlers int) (reading, error) {
	if err := errors.Join(r.await(ctx, l, l.reach(handlers)), pause(ctx, 100*time.Millisecond+r.o.RTT)); err != nil {
		return reading{}, err
	}
	return r.read(ctx)
}

// production says which jobs a producer enqueues.
type production struct {
	From, Jobs int // the number of the first job, and how many jobs there are
	Payload    int // bytes
}

// startProducer starts the producer of a child process. It enqueues its first job at once, and the other jobs after
// begin is called.
func (t *task) startProducer(ctx context.Context, other *otherSystem, fail func(error)) *local {
	ctx, cancel := context.WithCancel(ctx)
	begin := make(chan struct{})
	w := &local{cancel: cancel, start: func() { close(begin) }}
	w.running.Go(func() {
		if err := t.produce(ctx, other, begin); err != nil && ctx.Err() == nil {
			fail(fmt.Errorf("enqueue: %w", err))
		}
	})
	return w
}

func (t *task) produce(ctx context.Context, other *otherSystem, begin <-chan struct{}) error {
	rdb, err := queue.Open(t.Redis)
	if err != nil {
		return err
	}
	defer rdb.Close()
	client, err := queue.New(rdb, queue.Options{Prefix: t.Prefix})
	if err != nil {
		return err
	}
	defer client.Close()
	send := func(i int) error {
		r := queue.Request{Kind: kindName, Payload: jsonPayload(t.Produce.From+i, t.Produce.Payload), JobOptions: queue.JobOptions{Queue: t.Queues[0]}}
		if other != nil {
			return other.enqueue(ctx, []queue.Request{r})
		}
		_, err := client.Enqueue(ctx, r)
		return err
	}
	if err := send(0); err != nil {
		return err
	}
	select {
	case <-begin:
	case <-ctx.Done():
	}
	start := time.Now()
	for i := 1; i < t.Produce.Jobs; i++ {
		if err := pause(ctx, time.Duration(i)*trickleGap-rand.N(trickleGap)-time.Since(start)); err != nil {
			return err
		}
		if err := send(i); err != nil {
			return err
		}
	}
	<-ctx.Done() // closing the connection would add to the cost
	return nil
}
