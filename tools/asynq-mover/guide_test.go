package main

import (
	"context"
	"encoding/json"
	"sync"
	"testing"
	"time"

	"github.com/hibiken/asynq"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// The code of docs/migrate/asynq.md. test/structure compares them.

type Welcome struct{ User int }

func enqueueTask(client *asynq.Client, user int) error {
	payload, err := json.Marshal(Welcome{user})
	if err != nil {
		return err
	}
	_, err = client.Enqueue(asynq.NewTask("email:welcome", payload), asynq.Queue("mail"))
	return err
}

// The first retry comes after 30 s, and 25 retries span two weeks.
var SendWelcome = queue.Define[Welcome]("email.welcome", queue.JobOptions{
	Queue: "mail", MaxAttempts: 26, Backoff: queue.Backoff{Growth: queue.Exponential, Base: 30 * time.Second},
})

func enqueueJob(ctx context.Context, client *queue.Client, user int) error {
	_, err := SendWelcome.Enqueue(ctx, client, Welcome{user})
	return err
}

func runWorker(ctx context.Context, address string, send func(ctx context.Context, user int) error) error {
	n, err := node.New(node.Config{Redis: address, Queues: []node.Queue{{Name: "mail"}}, Gossip: "off"})
	if err != nil {
		return err
	}
	node.Handle(n, SendWelcome, func(ctx context.Context, job *queue.Job[Welcome]) error {
		return send(ctx, job.In.User)
	})
	return n.Run(ctx)
}

func TestThePortedWorkerRunsMovedTasksAndNewJobs(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.ok(enqueueTask(w.producer, 1))
	w.ok(enqueueJob(t.Context(), w.kelpie, 2))
	w.mover(0, nil, "--yes")
	for _, id := range w.waiting("mail") {
		if job := w.job("mail", id); job.MaxAttempts != 26 || job.Backoff.Delay(5) != backoff.Delay(5) {
			t.Errorf("the guide and the mover give different retries: %+v", job)
		}
	}

	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var mu sync.Mutex
	sum := 0
	w.ok(runWorker(ctx, w.to, func(_ context.Context, user int) error {
		mu.Lock()
		defer mu.Unlock()
		if sum += user; sum == 3 {
			cancel()
		}
		return nil
	}))
	if sum != 3 {
		t.Errorf("the sum of the users is %d, want 3", sum)
	}
}
