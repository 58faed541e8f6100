package queue

import (
	"cmp"
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
)

// This file answers the question "why is my job not running?". Redis stores no such reason, so WaitsFor works
// it out from the job, the live nodes, the queue, the job's group and the circuit breakers, in this order.
//
// For example, a job waits in a queue that has a limit of 2 and runs 2 jobs. The answer is WaitsForLimit. If
// the queue is also paused, the answer is WaitsForResume, because the job would not start even if a running
// job ended.

// Wait is the reason why a job is not running yet. Client.WaitsFor returns it.
type Wait string

// The reasons why a job is not running.
const (
	// WaitsForNothing means that the job is running or has ended.
	WaitsForNothing Wait = ""

	// WaitsForTime means that the job is delayed until its due time.
	WaitsForTime Wait = "time"

	// WaitsForSignal means that the job waits for the signal that Record.WaitsFor names: see Client.Signal.
	WaitsForSignal Wait = "signal"

	// WaitsForHandler means that live nodes serve the job's queue, but none has a handler or a pull worker for
	// the job's kind.
	WaitsForHandler Wait = "handler"

	// WaitsForNode means that no live node serves the job's queue.
	WaitsForNode Wait = "node"

	// WaitsForResume means that the job's queue is paused.
	WaitsForResume Wait = "resume"

	// WaitsForLimit means that the queue already runs as many jobs as its concurrency limit allows: see
	// Client.Limit.
	WaitsForLimit Wait = "limit"

	// WaitsForGroup means that the job's group does not let the job start, for example because the group is
	// paused or an earlier job must run first. The rate limit of the queue gives this reason too.
	WaitsForGroup Wait = "group"

	// WaitsForBreaker means that a circuit breaker has paused the job's kind. It also means that a node or pull
	// worker leaves this job to others that fail its kind less often.
	WaitsForBreaker Wait = "breaker"

	// WaitsForSuspect means that the job was running during two crashes, and so may be their cause. Only a few
	// such jobs may run at the same time, and this job waits for one of these slots.
	WaitsForSuspect Wait = "suspect"

	// WaitsForTurn means that the job's handler takes many jobs in one call, and the job waits for its turn
	// among the jobs that this handler retries.
	WaitsForTurn Wait = "turn"

	// WaitsForWorker means that the job is ready, and only needs a free worker.
	WaitsForWorker Wait = "worker"
)

// soon is the longest time for which Redis postpones a suspect that gets no slot. A suspect is a job that was
// running during two crashes.
const soon = 5 * time.Second

// WaitsFor tells why a job is not running yet. It takes the job's state from r, so pass a record that you have
// just read. If several reasons apply, it returns only one.
//
// For a waiting or delayed job it takes three round trips to Redis. It takes more if the queue has groups or a
// rate limit, or if an attempt of the job has failed.
func (c *Client) WaitsFor(ctx context.Context, r *Record) (Wait, error) {
	if r.State != Waiting && r.State != Delayed {
		return WaitsForNothing, nil
	}
	now, err := c.store.Redis.Time(ctx).Result()
	if err != nil {
		return "", store.Wrap("read", r.Queue, r.ID, err)
	}
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return "", err
	}
	queues, err := c.store.Describe(ctx, r.Queue)
	if err != nil {
		return "", err
	}
	q := queues[0]
	if waits := r.waitsFor(now, ServedBy(nodes), q); waits != WaitsForWorker {
		return waits, nil
	}
	if !q.Grouped {
		return c.waitOfReady(ctx, r)
	}
	groups, err := c.store.Groups(ctx, r.Queue, cmp.Or(r.Group, NoGroup))
	if err != nil {
		return "", err
	}
	g := groups[0]
	// An idle group is no obstacle, because a new job counts only after a node has sorted it into its group.
	groupCannotStart := g.State != GroupReady && g.State != GroupIdle
	isBehindOtherJob := g.Head != "" && g.Head != r.ID // in an ordered group, only the head may run
	queueIsAtRate := q.Rate.Jobs > 0 && q.Throttled > 0
	// NoRoom means that the nodes cannot sort new jobs into the group at present.
	if groupCannotStart || g.NoRoom || isBehindOtherJob || queueIsAtRate {
		return WaitsForGroup, nil
	}
	return c.waitOfReady(ctx, r)
}

// waitOfReady is the last check of WaitsFor, for a job that neither its queue nor its group keeps from
// starting. A node or pull worker that often fails a kind may leave a job that has already failed to other
// workers, and the job then waits because of the circuit breaker. For a job without a failed or stalled
// attempt, waitOfReady skips the reads.
func (c *Client) waitOfReady(ctx context.Context, r *Record) (Wait, error) {
	if r.Failures+r.Stalls == 0 {
		return WaitsForWorker, nil
	}
	switch takers, err := breakerstore.Of(c.store).LeftBy(ctx, r.Queue, r.ID); {
	case err != nil:
		return "", err
	case len(takers) > 0:
		return WaitsForBreaker, nil
	}
	return WaitsForWorker, nil
}

// waitsFor returns the reasons that follow from the job, the live nodes and the queue, without reading Redis.
// WaitsForWorker means that it has found none, and the caller must go on with its other checks.
func (r *Record) waitsFor(now time.Time, served Served, q QueueInfo) Wait {
	noHandler := served.Queue(r.Queue) && !served.Kind(r.Queue, r.Kind)
	if r.State == Delayed {
		switch {
		case r.WaitsFor != "":
			return WaitsForSignal
		case noHandler: // nodes without a handler keep postponing the job, so its due time is not the reason
			return WaitsForHandler
		case r.SnoozedForTurn:
			return WaitsForTurn
		case r.Stalls >= 2 && r.DueAt.Sub(now) <= soon: // a suspect with a longer delay has another reason
			return WaitsForSuspect
		}
		return WaitsForTime
	}
	switch {
	case q.Paused:
		return WaitsForResume
	case !served.Queue(r.Queue):
		return WaitsForNode
	case noHandler:
		return WaitsForHandler
	case q.Limit > 0 && q.Active >= q.Limit:
		return WaitsForLimit
	case served.Breaker(r.Queue, r.Kind) != nil:
		return WaitsForBreaker
	}
	return WaitsForWorker
}
