package queue

import (
	"cmp"
	"context"
	"fmt"
	"iter"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/jobstore"
)

// A stored job can be wrong: its payload has a mistake, its kind is misspelt, or it is in a queue that no node
// serves. An edit repairs the job and keeps its id, so that a program that waits for the job still gets its result.
// Package jobstore sends the commands, and moves jobs between queues.

// Edit describes a change to a stored job, for [Client.Edit] and [Client.EditAll]. A field with its zero value
// changes nothing. At least one field must be set.
type Edit struct {
	// Payload replaces the job's payload. nil keeps the payload, and an empty slice empties it.
	Payload []byte

	// Kind replaces the job's kind, so that another handler runs the job.
	Kind string

	// Priority replaces the job's priority with a value from 0 to 9. Write queue.Priority(3) to set it.
	Priority *int

	// Queue moves the job to this queue, and creates the queue if necessary.
	Queue string
}

func (e Edit) change() bulkstore.Change {
	return bulkstore.Change{Action: store.ActionEdit, Payload: e.Payload, Kind: e.Kind, Priority: e.Priority, Queue: e.Queue}
}

// Edit changes the payload, kind, priority or queue of a waiting, delayed or dead job, and returns the state that
// the job had. The job keeps its id, state, other options, metadata, errors and saved values. So a dead job runs
// again only after you also call [Client.Retry].
//
// A waiting job keeps its position, unless its priority or its queue changes: then it goes to the back. A job
// that was delayed because its kind had no handler becomes waiting at once. A job is moved even if the new queue
// is at its capacity. A unique job takes its key along. A webhook job that is grouped by the host of its URL
// joins the group of its new URL.
//
// After a move, calls that name the job's id and its old queue follow the job to the new queue. Only [Client.Job]
// does not: it returns an ErrNoJob that names the new queue. If a move is interrupted, the sweeper (the elected
// leader of the nodes) finishes it.
//
// Edit returns ErrNoJob if the job does not exist, and ErrExists if the new queue already has a job with this id.
// After ErrUnknown, repeat the call. It returns ErrWrongState if the job is active, completed or cancelled, or if
// the edit breaks one of these rules:
//
//   - For a job that belongs to a flow, only the priority can change.
//   - A unique job cannot change to a kind or a queue in which another job owns its key.
//   - The latest job of a schedule cannot move to another queue, unless the schedule allows overlaps.
//   - A job with JobOptions.Order cannot move to another queue. Its priority can change only if the job is dead
//     or is the head (the first job) of its group.
func (c *Client) Edit(ctx context.Context, queue, id string, e Edit) (State, error) {
	return c.changeOne(ctx, queue, id, e.change())
}

// EditAll applies an edit to the jobs of a queue that are in state s and match a filter, each as [Client.Edit]
// does. s is Waiting, Delayed or Dead, or Unfinished, which here stands for Waiting and Delayed. It works in
// steps like [Client.CancelAll].
//
// The jobs keep their order. Jobs that already have the new values are skipped. EditAll cannot set a payload, and
// yields ErrBadInput if e.Payload is not nil.
func (c *Client) EditAll(ctx context.Context, queue string, s State, f Filter, e Edit) iter.Seq2[Progress, error] {
	if f.scope.States == nil {
		f.scope.States = []State{Waiting, Delayed}
	}
	// Kelpie's own packages reschedule many jobs through this method, by setting a due time in the filter's scope.
	if f.scope.Due != nil {
		return c.rescheduleAll(ctx, queue, s, f, *f.scope.Due)
	}
	return func(yield func(Progress, error) bool) {
		allowed := []State{Waiting, Delayed, Dead}
		change := e.change()
		change.KeepAfterEnd = f.scope.KeepAfterEnd
		err := cmp.Or(change.CheckEdit(c.opts.MaxPayload), c.checkBulk(ctx, queue, s, f, allowed))
		if e.Payload != nil {
			err = fmt.Errorf("a payload is set for one job only%w", jobdata.BadInput)
		}
		var run *jobstore.Editor
		var finished bulkstore.Ended
		if err == nil {
			run = c.jobs.NewEditor(ctx, queue, change)
			finished, err = run.FinishEarlier(ctx)
		}
		// The jobs of an interrupted earlier move have just arrived in the new queue. They count as done by this
		// call.
		var before Progress
		before.add(finished, nil)
		if err != nil {
			yield(before, store.Wrap("edit", queue, "", err))
			return
		}
		if before.Done > 0 && !yield(before, nil) {
			return
		}
		for p, err := range c.bulk(ctx, bulk{"edit", queue, s, f, allowed, run.Send}) {
			p.Looked, p.Done = p.Looked+before.Looked, p.Done+before.Done
			if !yield(p, err) {
				return
			}
		}
	}
}
