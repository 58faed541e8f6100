package node_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os/signal"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

type Mail struct{ To, Subject string }

var sendMail = queue.Define[Mail]("mail.send", queue.JobOptions{MaxAttempts: 5})

// A program that enqueues a job and runs it.
func Example() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once

	n, err := node.New(node.Config{Redis: "redis://127.0.0.1:6379", Workers: 20})
	if err != nil {
		log.Fatal(err)
	}
	node.Handle(n, sendMail, func(ctx context.Context, j *queue.Job[Mail]) error {
		fmt.Println("to", j.In.To, "attempt", j.Attempt, "fence", j.Fence)
		return nil // an error runs it again after 1, 4, 9, 16 s
	})

	client, err := n.Client()
	if err != nil {
		log.Fatal(err)
	}
	id, err := sendMail.Enqueue(ctx, client, Mail{"ada@example.org", "hello"},
		queue.JobOptions{Delay: time.Minute, Priority: queue.Priority(7)})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println("enqueued", id)

	if err := n.Run(ctx); err != nil { // until a signal; then it drains
		log.Fatal(err)
	}
}

func ExampleNew() {
	// New only checks the configuration. It does not connect to Redis.
	n, err := node.New(node.Config{
		Redis:   "redis://127.0.0.1:6379",
		Workers: 20,
		Queues: []node.Queue{
			{Name: "mail", Weight: 3}, // three turns for each turn of "reports"
			{Name: "reports", Max: 5}, // at most 5 of the 20 workers
		},
	})
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(n.Status().Workers, "workers")
	// Output: 20 workers
}

func ExampleHandle() {
	n, err := node.New(node.Config{Redis: "redis://127.0.0.1:6379"})
	if err != nil {
		log.Fatal(err)
	}
	type Mail struct{ To string }
	welcome := queue.Define[Mail]("mail.welcome")

	node.Handle(n, welcome, func(ctx context.Context, job *queue.Job[Mail]) error {
		if job.In.To == "" {
			return queue.Discard(errors.New("no recipient")) // a retry would not help
		}
		fmt.Println("sending to", job.In.To)
		return nil // completes the job; an ordinary error would retry it
	})
	if err := n.Run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func ExampleHandleMany() {
	// 200 workers make room for two batches, so that one batch fills while the other runs.
	n, err := node.New(node.Config{Redis: "redis://127.0.0.1:6379", Workers: 200})
	if err != nil {
		log.Fatal(err)
	}
	type Click struct{ Page string }
	record := queue.Define[Click]("click.record")

	node.HandleMany(n, record, node.Many{Size: 100}, func(ctx context.Context, jobs []*queue.Job[Click]) error {
		var pages []string
		failed := map[int]error{} // by index in jobs
		for i, job := range jobs {
			if job.In.Page == "" {
				failed[i] = queue.Discard(errors.New("no page"))
				continue
			}
			pages = append(pages, job.In.Page)
		}
		fmt.Println("inserting", pages)
		return queue.Each(failed) // the other jobs complete
	})
	if err := n.Run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func ExampleNode_Run() {
	n, err := node.New(node.Config{Redis: "redis://127.0.0.1:6379", DrainTimeout: 10 * time.Second})
	if err != nil {
		log.Fatal(err)
	}
	node.Handle(n, sendMail, func(ctx context.Context, job *queue.Job[Mail]) error {
		fmt.Println("sending to", job.In.To)
		return nil
	})

	// Run blocks until a signal arrives. The running handlers then get 10 s to finish.
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	if err := n.Run(ctx); err != nil {
		log.Print(err)
	}
}

func ExampleNode_Start() {
	n, err := node.New(node.Config{Redis: "redis://127.0.0.1:6379"})
	if err != nil {
		log.Fatal(err)
	}
	node.Handle(n, sendMail, func(ctx context.Context, job *queue.Job[Mail]) error {
		fmt.Println("sending to", job.In.To)
		return nil
	})

	// The deadline limits only the wait for Redis. The node keeps running after it.
	starting, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	err = n.Start(starting)
	cancel()
	if err != nil {
		log.Fatal(err)
	}

	// Do the program's other work here, such as serving HTTP.

	if err := n.Stop(context.Background()); err != nil { // waits for the running handlers
		log.Print(err)
	}
}
