package demo

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/labs/devredis"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// This file directs one run of the demo. It starts Redis, the receiver and three nodes, lets the producer enqueue
// while faults.go kills nodes, and waits for the last webhook. Then it hands the evidence to judge.go. A run that
// exceeds its time limit is still judged, so that the user sees what was missing.

// timeLimit keeps the demo under a minute, with a few seconds left for the verdict and for cleaning up.
const timeLimit = 55 * time.Second

var errTooLong = fmt.Errorf("the demo did not finish within %v", timeLimit)

// These are the names of the nodes. Three start at the beginning, and the other two replace the killed nodes.
var (
	firstNodes   = []string{"bess", "fly", "moss"}
	replacements = []string{"glen", "nell"}
)

// demo is the state of one run.
type demo struct {
	program  string // the path of the kelpie binary
	messages []message
	events   *eventLog
	show     func(snapshot) // called several times a second; nil if there is no screen
	fail     func(error)    // ends the demo

	processes *process.Group
	store     *devredis.Store
	jobs      *queue.Client
	prefix    string
	dashboard net.Listener
	receiver  *receiver
	producer  *producer
	cluster   *cluster
	observer  *observer
	kills     []kill // written by injectFaults
	lag       timerLag
}

// run runs the demo and judges it. It leaves no process, file or port behind. The
// error says why there is no verdict.
func (d *demo) run(ctx context.Context) (_ report, err error) {
	ctx, d.fail = context.WithCancelCause(ctx)
	defer d.fail(nil)
	if d.processes, err = process.Open(process.Options{Name: "kelpie-demo"}); err != nil {
		return report{}, err
	}
	defer func() { err = errors.Join(err, d.processes.Close()) }()
	if d.dashboard, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return report{}, err
	}
	defer d.dashboard.Close()
	d.events.add("dashboard: http://%s/", d.dashboard.Addr())
	if err := d.open(ctx); err != nil {
		return report{}, err
	}
	defer func() { err = errors.Join(err, d.jobs.Close(), d.store.Close()) }()
	r, err := d.runAll(ctx)
	if err == nil && len(r.broken) == 0 {
		return r, nil
	}
	if cause := context.Cause(ctx); !errors.As(cause, new(cli.Interrupted)) && !errors.Is(cause, errOutputGone) {
		fmt.Fprint(d.events.errors, d.processes.LogTails()) // the failure was not caused by the user, so show the logs
	}
	return r, err
}

// open starts Redis, and creates the receiver, the producer, the observer and the cluster without starting them.
func (d *demo) open(ctx context.Context) (err error) {
	if d.store, err = devredis.Open(ctx, d.processes, devredis.Options{}); err != nil {
		return err
	}
	spared := ""
	if !d.store.Real() {
		spared = "; no fault affects it"
	}
	d.events.add("store: %s, %s, %s%s", d.store.Name, d.store.URL, d.store.Detail, spared)
	d.prefix = "demo-" + strings.ToLower(rand.Text()[:12])
	if d.jobs, err = queue.New(d.store.Redis, queue.Options{Prefix: d.prefix}); err != nil {
		return errors.Join(err, d.store.Close())
	}
	if d.receiver, err = newReceiver(); err != nil {
		return errors.Join(err, d.store.Close())
	}
	d.producer = newProducer(d.jobs, d.receiver, d.messages)
	d.observer = &observer{jobs: d.jobs, events: d.events}
	d.cluster = &cluster{
		processes: d.processes, program: d.program, url: d.store.URL, prefix: d.prefix, lost: d.fail,
		nodes: map[string]*process.Child{},
	}
	return nil
}

// runAll starts the background goroutines, runs the demo to its end or its time limit, and judges it. It stops the
// goroutines before it returns.
func (d *demo) runAll(ctx context.Context) (report, error) {
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop()
	wg.Go(func() {
		if err := d.receiver.run(ctx); err != nil {
			d.fail(err)
		}
	})
	wg.Go(func() {
		if err := d.serveDashboard(ctx, d.dashboard); err != nil {
			d.fail(err)
		}
	})
	wg.Go(func() { d.observer.run(ctx) })
	wg.Go(func() { d.lag.run(ctx) })
	wg.Go(func() {
		if d.show != nil {
			d.redraw(ctx)
		} else {
			d.printProgress(ctx)
		}
	})
	defer d.cluster.letAllEnd()

	limit := d.events.begun.Add(timeLimit)
	stage, end := context.WithDeadlineCause(ctx, limit, errTooLong)
	defer end()
	if err := d.runToEnd(stage); err != nil && !errors.Is(context.Cause(stage), errTooLong) {
		return report{}, err
	} else if err != nil {
		d.events.add("%v", err)
	}
	return d.judge(ctx)
}

// runToEnd starts the nodes, the webhooks and the faults, and waits until everything is
// delivered.
func (d *demo) runToEnd(ctx context.Context) error {
	d.events.add("receiver: http://%s, which fails now and then", d.receiver.addr())
	for _, name := range firstNodes {
		c, err := d.cluster.start(name)
		if err != nil {
			return err
		}
		d.events.add("node %s: process %d", name, c.PID())
	}
	if err := d.cluster.waitForAll(ctx, d.jobs); err != nil {
		return err
	}
	nodes, err := nodestore.Of(d.jobs).Nodes(ctx)
	if err != nil {
		return err
	}
	for _, n := range nodes {
		d.events.add("API of %s: http://%s/docs", n.Name, n.HTTP)
	}
	d.events.add("the nodes see each other; enqueuing, part of it due in 2 to 20 s")
	enough := make(chan struct{})
	produced := make(chan error, 1)
	producing, stop := context.WithCancel(ctx)
	go func() { produced <- d.producer.run(producing, enough) }() // its result is awaited below
	err = d.injectFaults(ctx)
	close(enough)
	if err != nil {
		stop()
	}
	defer stop()
	if err := errors.Join(err, <-produced); err != nil {
		return err
	}
	d.events.add("enqueued %d webhooks; waiting for the last ones", d.producer.count())
	return d.drained(ctx)
}

// drained waits until the receiver has finished all webhooks and no job is left that
// could still arrive.
func (d *demo) drained(ctx context.Context) error {
	return await(ctx, func() (bool, error) {
		if d.receiver.counts().done < d.producer.count() {
			return false, nil
		}
		q, err := d.jobs.Queue(ctx, queueName)
		return q.Waiting+q.Delayed+q.Active == 0, err
	})
}

// judge collects the evidence and judges it.
func (d *demo) judge(ctx context.Context) (report, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	var dead []string
	for r, err := range d.jobs.Jobs(ctx, queueName, queue.Dead) {
		if err != nil {
			return report{}, err
		}
		dead = append(dead, r.ID)
	}
	_, changes := d.observer.latest()
	return report{
		verdict: judge(evidence{
			posted: d.producer.all(), arrivals: d.receiver.seen(), kills: d.kills, dead: dead,
			limits: limitsOf(d.store.Real()), lag: d.lag.spread(),
		}),
		kills: d.kills, changes: changes, store: d.store.Name, took: time.Since(d.events.begun),
	}, nil
}

// redraw updates the screen until ctx ends, and then once more to show the final state.
func (d *demo) redraw(ctx context.Context) {
	for ctx.Err() == nil {
		d.show(d.snapshot())
		_ = history.Sleep(ctx, 200*time.Millisecond)
	}
	d.show(d.snapshot())
}

// printProgress prints a line every two seconds. If that fails, nobody reads the output,
// and the demo ends.
func (d *demo) printProgress(ctx context.Context) {
	for history.Sleep(ctx, 2*time.Second) == nil {
		s := d.snapshot()
		q := s.state.queue
		d.events.add("%d accepted, %d delivered, %d refused; %d waiting, %d delayed, %d active, %d dead", s.accepted, s.tally.taken, s.tally.refused, q.Waiting, q.Delayed, q.Active, q.Dead)
	}
}

func (d *demo) snapshot() snapshot {
	l, changes := d.observer.latest()
	return snapshot{
		elapsed: time.Since(d.events.begun), store: d.store.Name, state: l, changes: changes, gone: d.cluster.killed(),
		accepted: d.producer.count(), tally: d.receiver.counts(), events: d.events.tail(), address: d.dashboard.Addr().String(),
	}
}

// timerLag measures how busy the machine is, by how late a plain timer of this process fires. No job can be more
// punctual than that timer, so on a busy machine the verdict does not blame Kelpie for late jobs.
type timerLag struct {
	mu   sync.Mutex
	late []time.Duration
}

const timerEvery = 10 * time.Millisecond

// run measures until ctx ends.
func (s *timerLag) run(ctx context.Context) {
	for {
		begun := time.Now()
		if history.Sleep(ctx, timerEvery) != nil {
			return
		}
		late := time.Since(begun) - timerEvery
		s.mu.Lock()
		s.late = append(s.late, late)
		s.mu.Unlock()
	}
}

// spread returns what was measured so far.
func (s *timerLag) spread() spread {
	s.mu.Lock()
	defer s.mu.Unlock()
	return spreadOf(s.late)
}
