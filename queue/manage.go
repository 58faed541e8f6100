package queue

import (
	"context"
	"iter"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/jobstore"
)

// These calls get rid of jobs that should not run or are not needed. Cancel ends one job in the state cancelled,
// Remove deletes one job, and Purge deletes all jobs in some states. Purge takes no filter, so Redis can usually
// find and delete the jobs without sending their ids to the client. To select jobs with a filter, see CancelAll and
// RemoveAll in bulk.go.

// Cancel cancels a job. A waiting or delayed job ends at once, and Cancel returns the state Cancelled.
//
// For an active job, Cancel returns the state Active and does not wait for the handler. The handler's context
// ends within a second, with the cause ErrCancelled. The job then ends as cancelled, whatever the handler
// returns. It can take longer if very many jobs are cancelled at once, because a node learns of at most 100
// cancellations with each request to Redis.
//
// Cancel returns ErrNoJob if the job does not exist, and ErrWrongState if the job has already ended. After
// ErrUnknown the job may or may not have been cancelled, because Redis did not reply.
func (c *Client) Cancel(ctx context.Context, queue, id string) (State, error) {
	return c.changeOne(ctx, queue, id, bulkstore.Change{Action: store.ActionCancel})
}

// Remove deletes a job from Redis and returns the state that the job had. An active job is removed only if
// force is true, and Redis then rejects the result of its handler. If the job was enqueued with JobOptions.ID,
// that id cannot be reused until 10 minutes after the job has ended or was removed.
//
// The errors are:
//
//   - ErrNoJob: the job does not exist.
//   - ErrWrongState: the job is active and force is false, or the job is already deleted and Redis only
//     remembers its id.
//   - ErrUnknown: Redis did not reply, so the job may or may not have been removed.
func (c *Client) Remove(ctx context.Context, queue, id string, force bool) (State, error) {
	return c.changeOne(ctx, queue, id, bulkstore.Change{Action: store.ActionRemove, Force: force})
}

// Purge deletes all jobs of a queue that are in the given states: Waiting, Delayed, Dead, Completed or
// Cancelled. Without states it deletes the waiting and delayed jobs. Jobs that arrive after the purge has
// started are kept.
//
// Nothing is deleted until you range over the result. Like CancelAll, Purge works in small steps and yields the
// progress after each step, but it leaves Progress.IDs empty.
//
// It yields ErrNoQueue if the queue does not exist, and ErrWrongState if states contains Active, because active
// jobs cannot be purged.
func (c *Client) Purge(ctx context.Context, queue string, states ...State) iter.Seq2[Progress, error] {
	if len(states) == 0 {
		states = []State{Waiting, Delayed}
	}
	return func(yield func(Progress, error) bool) {
		var start store.Snapshot
		var err error
		for _, s := range states {
			if err == nil {
				err = c.checkBulk(ctx, queue, s, Filter{}, []State{Waiting, Delayed, Dead, Completed, Cancelled})
			}
		}
		if err == nil {
			err = c.jobs.FinishTransfers(ctx, queue)
		}
		if err == nil {
			start, err = c.store.Snapshot(ctx, queue)
		}
		if err != nil {
			yield(Progress{}, store.Wrap("purge", queue, "", err))
			return
		}
		states := slices.Compact(slices.Sorted(slices.Values(states)))
		waiting, delayed := slices.Contains(states, Waiting), slices.Contains(states, Delayed)
		// purge.lua would begin at the front of a strict group, and a later job of the group could then start.
		purgesUnfinished := waiting || delayed
		if start.Grouped && purgesUnfinished {
			c.purgeByID(ctx, queue, states, start, Progress{}, yield)
			return
		}
		var p Progress
		for _, s := range states {
			for _, part := range start.PurgeSpans(s) {
				if !c.purge(ctx, queue, part, start, &p, yield) {
					return
				}
			}
		}
		if waiting && delayed { // a job may have changed between these two states during the purge
			c.purgeByID(ctx, queue, []State{Waiting, Delayed}, start, p, yield)
		}
	}
}

// purgeByID purges jobs by listing their ids and passing them to RemoveAll. It adds its progress to total,
// which counts what the purge has done so far.
func (c *Client) purgeByID(ctx context.Context, queue string, states []State, start store.Snapshot, total Progress, yield func(Progress, error) bool) {
	scope := bulkstore.Scope{Start: &start, Strict: bulkstore.NewSetAside(states...)}
	for _, together := range bulkstore.JoinUnfinished(states) {
		before, s := total, together[0]
		if len(together) > 1 {
			s = Unfinished
		}
		for p, err := range c.RemoveAll(ctx, queue, s, Filter{scope: scope}, false) {
			total = Progress{Looked: before.Looked + p.Looked, Done: before.Done + p.Done, Skipped: before.Skipped + p.Skipped, Left: p.Left}
			if !yield(total, err) || err != nil {
				return
			}
		}
	}
	finishSetAside(ctx, scope.Strict, total, func(p Progress, err error) bool {
		p.IDs, p.States = nil, nil
		return yield(p, err)
	})
}

// purge deletes the jobs of one span, which is a range of the list or sorted set of one state. It adds each step to
// p and yields p. It returns false if the iteration must stop.
func (c *Client) purge(ctx context.Context, queue string, part store.Span, start store.Snapshot, p *Progress, yield func(Progress, error) bool) bool {
	for step := (jobstore.PurgeStep{From: part.From}); ; {
		var err error
		if step, err = c.jobs.Purge(ctx, queue, part, start, step); err != nil {
			yield(*p, store.Wrap("purge", queue, "", err))
			return false
		}
		p.Looked, p.Done, p.Skipped = p.Looked+step.Looked, p.Done+step.Removed, p.Skipped+step.Looked-step.Removed
		if step.IsLast {
			return p.Looked == 0 || yield(*p, nil)
		}
		if !yield(*p, nil) {
			return false
		}
	}
}

// changeOne applies an action, such as a cancel, to a single job. It follows the job if the job was moved to
// another queue.
func (c *Client) changeOne(ctx context.Context, queue, id string, change bulkstore.Change) (State, error) {
	r := c.jobs.ChangeJobs(ctx, queue, []string{id}, change)[0]
	return r.State, r.Err
}
