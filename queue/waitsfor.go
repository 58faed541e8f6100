package queue

import (
	"cmp"
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
)

// Wait is what has to happen before a job runs.
type Wait string

// A job waits for the first of these that is missing.
const (
	WaitsForNothing Wait = ""        // it runs, or has ended
	WaitsForTime    Wait = "time"    // its due time
	WaitsForSignal  Wait = "signal"  // the signal that Record.WaitsFor names
	WaitsForHandler Wait = "handler" // a live node of its queue with a handler for its kind
	WaitsForNode    Wait = "node"    // a live node that serves its queue
	WaitsForResume  Wait = "resume"  // its queue is paused
	WaitsForLimit   Wait = "limit"   // its queue runs as many jobs as its limit allows
	WaitsForGroup   Wait = "group"   // its group, or the rate of its queue, holds it back
	WaitsForBreaker Wait = "breaker" // a circuit breaker pauses its kind, or a node or worker leaves it to others
	WaitsForSuspect Wait = "suspect" // one of the few slots for jobs that were running during two node crashes
	WaitsForTurn    Wait = "turn"    // a turn among the retried jobs of a handler of many jobs
	WaitsForWorker  Wait = "worker"  // a free worker
)

// soon is the longest time for which Redis postpones a suspect that gets no slot.
const soon = 5 * time.Second

// WaitsFor says what a job waits for. The record should be fresh. It takes three round
// trips, and more in a grouped queue or after a failure.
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
	if g.State != GroupReady && g.State != GroupIdle || g.NoRoom || g.Head != "" && g.Head != r.ID || q.Rate.Jobs > 0 && q.Throttled > 0 {
		return WaitsForGroup, nil
	}
	return c.waitOfReady(ctx, r)
}

// waitOfReady is WaitsFor for a job that neither its queue nor its group holds back.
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

func (r *Record) waitsFor(now time.Time, served Served, q QueueInfo) Wait {
	noHandler := served.Queue(r.Queue) && !served.Kind(r.Queue, r.Kind)
	if r.State == Delayed {
		switch {
		case r.WaitsFor != "":
			return WaitsForSignal
		case noHandler: // nodes without a handler keep postponing it
			return WaitsForHandler
		case r.SnoozedForTurn:
			return WaitsForTurn
		case r.Stalls >= 2 && r.DueAt.Sub(now) <= soon:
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
