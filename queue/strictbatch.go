package queue

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
)

// This file keeps an enqueue of many jobs from leaving a gap in a strict group, whose jobs must run in order.
// If job 2 of such a group is refused because the queue is full, job 3 must not be stored either: see
// store.Stops. So each job is a command of its own. A sender has only one batch in flight, so it knows the
// outcomes of all earlier batches when it fills the next batch.

func (o *JobOptions) inBatch(at int) store.BatchJob {
	return store.BatchJob{At: at, Queue: o.Queue, Group: o.Group, Order: o.Order}
}

// hasStrictJobs reports whether any request has OrderStrict. A misspelt order counts too, because the caller
// may have meant strict.
func hasStrictJobs(requests []Request) bool {
	for i := range requests {
		if order := requests[i].Order; order != "" && order != OrderSkipDead {
			return true
		}
	}
	return false
}

// enqueueInOrder is EnqueueMany for a batch with strict jobs.
func (c *Client) enqueueInOrder(ctx context.Context, requests []Request) []Result {
	results := make([]Result, 0, len(requests))
	s := &stream{c: c, ctx: ctx, yield: func(_ int, r Result) bool {
		results = append(results, r)
		return true
	}}
	for _, r := range requests {
		s.add(r, nil)
		s.report(streamItems, streamBytes)
	}
	s.report(0, 0)
	return results
}

// stopGroup notes that the job of a command was not stored, so that later jobs of its strict group are refused.
func (m *command) stopGroup(cause error) {
	if m.stops != nil {
		m.stops.Fail(m.jobs[0].inBatch(m.at), cause)
	}
}

// noteOutcome stops the group of a command that has failed.
func (m *command) noteOutcome() {
	switch m.outcomes {
	case "":
		m.stopGroup(m.err)
	case "F":
		m.stopGroup(ErrQueueFull)
	}
}

// refuseStopped fails the waiting commands whose jobs must not be stored, because an earlier job of their
// strict group was not stored. The caller holds l.mu.
func (l *sender) refuseStopped() {
	l.waiting = slices.DeleteFunc(l.waiting, func(m *command) bool {
		if m.stops == nil {
			return false
		}
		err := m.stops.Check(m.jobs[0].inBatch(m.at))
		if err != nil {
			m.err = err
			m.done <- struct{}{}
		}
		return err != nil
	})
}
