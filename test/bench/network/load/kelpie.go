package main

import (
	"context"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/flow"
)

// steps is the number of steps in a job with Once, and in a flow.
const steps = 10

var mail = queue.Define[payload]("mail", queue.JobOptions{Queue: queueName(0)})

func queueName(i int) string { return fmt.Sprint("q", i) }

// kelpie is one node and one client, both with their defaults.
type kelpie struct{ client *queue.Client }

func openKelpie() system {
	return kelpie{must(queue.New(must(queue.Open(*address)), queue.Options{}))}
}

func (k kelpie) enqueue(q int) {
	must(mail.Enqueue(ctx, k.client, newPayload(), queue.JobOptions{Queue: queueName(q)}))
}

func (k kelpie) fill(jobs int) {
	all := make([]queue.Request, jobs)
	for i := range all {
		all[i] = mail.Must(newPayload(), queue.JobOptions{Queue: queueName(i * *queues / jobs)})
	}
	for _, result := range k.client.EnqueueMany(ctx, all) {
		check(result.Err)
	}
}

func (kelpie) work(handle func(payload)) {
	startNode(func(_ context.Context, j *queue.Job[payload]) error {
		handle(j.In)
		return nil
	})
}

func startNode(handle func(context.Context, *queue.Job[payload]) error) {
	c := node.Config{Redis: *address, Workers: *workers, Gossip: "off"}
	for q := range *queues {
		c.Queues = append(c.Queues, node.Queue{Name: queueName(q)})
	}
	n := must(node.New(c))
	node.Handle(n, mail, handle)
	go func() { check(n.Run(ctx)) }()
}

// onceSteps works off jobs that consist of empty steps.
func onceSteps(s system, m *meter) {
	m.total = *backlog * steps
	s.fill(*backlog)
	startNode(func(ctx context.Context, j *queue.Job[payload]) error {
		for step := range steps {
			began := time.Now()
			must(queue.Once(ctx, j, fmt.Sprint("s", step), func(context.Context) (int, error) { return step, nil }))
			m.add(time.Since(began))
		}
		return nil
	})
}

// flowSteps lets each caller start a chain of steps, and the next one when its last step runs.
// Only the last step has At, which is the number of the caller, from 1.
func flowSteps(s system, m *meter) {
	lastStep := make(map[int64]chan struct{})
	for caller := range int64(*callers) {
		lastStep[caller+1] = make(chan struct{}, 1)
	}
	s.work(func(p payload) {
		m.add(0)
		if p.At > 0 {
			lastStep[p.At] <- struct{}{}
		}
	})
	for caller, ran := range lastStep {
		go func() {
			for {
				must(flow.Start(ctx, s.(kelpie).client, chain(caller)))
				<-ran
			}
		}()
	}
}

func chain(caller int64) flow.Flow {
	all := []flow.Step{flow.Job("s0", mail, payload{})}
	for i := 1; i < steps; i++ {
		var p payload
		if i == steps-1 {
			p.At = caller
		}
		all = append(all, flow.Job(fmt.Sprint("s", i), mail, p).After(fmt.Sprint("s", i-1)))
	}
	return flow.Flow{Steps: all}
}

// serve fills the queue, and runs a node for pull workers until it is killed. It writes empty figures
// when the queue is full.
func serve(s system, _ *meter) {
	s.fill(*backlog)
	n := must(node.New(node.Config{Redis: *address, Workers: node.NoWorkers, Gossip: "off", HTTP: *httpAddr, HTTPTokens: *tokens}))
	writeFigures(nil)
	check(n.Run(ctx))
}
