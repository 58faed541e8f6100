package soak

import (
	"context"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// The soak imitates a queue that was renamed while a producer still uses the former name. Every 5 s that producer
// enqueues 10 jobs, and an operator moves them all into the queue with troubles (see troubles.go). There they count
// as healthy jobs, so each must complete exactly once.
const (
	formerQueue = "soak-former"
	moveEvery   = 5 * time.Second
	jobsPerMove = 10
)

// moveQueue fills and moves the former queue until the context "starting" ends. After a fault it makes up for the
// moves that it missed. So Redis always holds about the same number of ids and receipts of moved jobs, and no
// change in that number looks like growth.
func (t *troubles) moveQueue(ctx, starting context.Context) {
	due := time.Now()
	for n := 0; ctx.Err() == nil && history.Sleep(starting, time.Until(due)) == nil; n++ {
		due = due.Add(moveEvery)
		ids := t.fillFormerQueue(ctx, n)
		if len(ids) == 0 {
			continue
		}
		began := history.Now()
		for t.moveAll(ctx) != nil {
			if history.Sleep(ctx, time.Second) != nil {
				return
			}
		}
		t.locked(func() {
			moved := history.Now()
			t.result.Moves = append(t.result.Moves, [2]int64{began, moved})
			for _, id := range ids {
				t.open[id].acceptedAt = moved
			}
		})
		t.followMoved(ctx, ids[0])
	}
}

// fillFormerQueue enqueues the jobs of the n-th move, and returns the ids of those that were accepted.
func (t *troubles) fillFormerQueue(ctx context.Context, n int) (ids []string) {
	all := make([]queue.Request, jobsPerMove)
	for i := range all {
		options := queue.JobOptions{Queue: formerQueue, ID: fmt.Sprintf("moved-%d-%d", n, i), Retention: idsStay}
		all[i] = queue.Request{Kind: troubledKind, Payload: []byte(shortJob), JobOptions: options}
		t.locked(func() { t.open[options.ID] = &healthyJob{} })
	}
	for i, result := range t.Space.EnqueueMany(ctx, all) {
		if result.Err == nil {
			ids = append(ids, all[i].ID)
		}
	}
	return ids
}

// moveAll does what "kelpie jobs edit --all --set-queue" does.
func (t *troubles) moveAll(ctx context.Context) error {
	for _, err := range t.Space.EditAll(ctx, formerQueue, queue.Unfinished, queue.Filter{}, queue.Edit{Queue: troubledQueue}) {
		if err != nil {
			return err
		}
	}
	return nil
}

// followMoved asks for a moved job in the former queue, as its producer would. The API must find the job in its new
// queue.
func (t *troubles) followMoved(ctx context.Context, id string) {
	var found struct{ Queue string }
	err := t.API.call(ctx, "GET /v1/queues/"+formerQueue+"/jobs/"+id, "", &found)
	if found.Queue != troubledQueue {
		t.harm("a call in the former queue does not follow job %s: queue %q, error %v", id, found.Queue, err)
	}
}
