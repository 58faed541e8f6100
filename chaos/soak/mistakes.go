package soak

import (
	"context"
	"errors"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/queue"
)

// Every seventh healthy job of the queue with troubles (see troubles.go) is enqueued with a kind that no worker
// serves. Some of these also get a wrong payload or a wrong queue. The soak then repairs each one with an edit, as
// an operator would. Such a job can complete only if its edit survives all faults.
const (
	misspeltQueue = "soak-trubles"
	unservedKind  = "renamed"
	mistakeEvery  = 7 // one in so many healthy jobs
)

// makeMistake spoils the n-th healthy job, and returns the edit that repairs it. It returns nil for most jobs.
func makeMistake(r *queue.Request, n int) *queue.Edit {
	if n%mistakeEvery != 0 {
		return nil
	}
	repair := &queue.Edit{Kind: r.Kind}
	r.Kind = unservedKind
	switch n / mistakeEvery % 3 {
	case 1:
		repair.Payload, r.Payload = r.Payload, []byte(badJob)
	case 2:
		repair.Queue, r.Queue = r.Queue, misspeltQueue
	}
	return repair
}

// repair repeats an edit until it is confirmed. If a repeat does not find the job waiting, an earlier try has worked.
func (t *troubles) repair(ctx context.Context, r queue.Request, e queue.Edit) {
	for isRepeat := false; ; isRepeat = true {
		_, err := t.Space.Edit(ctx, r.Queue, r.ID, e)
		isRefused := errors.Is(err, queue.ErrNoJob) || errors.Is(err, queue.ErrWrongState) || errors.Is(err, queue.ErrExists)
		switch {
		case isRefused && !isRepeat:
			t.harm("the edit of job %s was refused: %v", r.ID, err)
			return
		case isRefused, err == nil:
			t.locked(func() { t.result.Repaired++ })
			return
		case history.Sleep(ctx, time.Second) != nil:
			return
		}
	}
}

// removeLeftOver empties a queue whose jobs were all moved away. Only jobs whose enqueue was not confirmed may be
// left in it, and any other job is reported as a harm.
func (t *troubles) removeLeftOver(ctx context.Context, name string) error {
	for p, err := range t.Space.RemoveAll(ctx, name, queue.Unfinished, queue.Filter{}, false) {
		if err != nil && !errors.Is(err, queue.ErrNoQueue) {
			return err
		}
		for _, id := range p.IDs {
			var isUnconfirmed bool
			t.locked(func() { isUnconfirmed = t.open[id] != nil && t.open[id].acceptedAt == 0 })
			if !isUnconfirmed {
				t.harm("job %s was moved, and is still in its old queue", id)
			}
		}
	}
	return nil
}
