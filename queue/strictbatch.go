package queue

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
)

// A batch stores no job behind a gap in a strict group: see store.Stops. Each job is a command of
// its own. A sender has one batch in flight, so it knows the outcomes of all earlier jobs when it
// takes the next ones.

func (o *JobOptions) inBatch(at int) store.BatchJob {
	return store.BatchJob{At: at, Queue: o.Queue, Group: o.Group, Order: o.Order}
}

// hasStrictJobs also counts a misspelt order.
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

// stopGroup notes that the job of a command was not stored.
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

// refuseStopped answers the waiting commands that stand behind a gap. The caller holds l.mu.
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
