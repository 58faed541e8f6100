package queue

import (
	"context"

	"github.com/kelpiehq/kelpie/internal/store"
)

// This file keeps an enqueue of many jobs from leaving a gap in a strict group, whose jobs must run in order.
// If job 2 of such a group is refused because the queue is full, job 3 must not be stored either: see
// store.Stops. So each job is handed to the sender by itself, and the sender refuses the later jobs of the
// group once it knows that an earlier job has failed.

// inBatch describes the job with the index at in its batch, in the form that store.Stops needs.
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
