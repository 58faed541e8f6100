// Package jobstore reads, cancels, retries, edits and moves stored jobs, and waits for their end.
//
// Take an operator who cancels the job 42 of the queue mail. queue.Client.Cancel calls ChangeJobs, which sends
// cancel.lua through package sender, so that a repeat after a lost reply does no harm. The script answers with one
// letter for each job, such as W for a job that was waiting. ChangeJobs turns the letter into a state or an error.
// If the job is missing because somebody has moved it to another queue, ChangeJobs follows it there.
//
// The calls take ids, and return the values of package jobdata. They know no filter: package queue selects the jobs
// of a bulk operation, and passes their ids here a page at a time.
package jobstore

import (
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// QueueControls carries the private calls of package queue to package queuecontrol, which asserts their type.
// Package queue sets the variable once, when the program starts. Its type must be any, because the calls name types
// of package queue, and that package imports this package.
var QueueControls any

// Client adds the calls of this package to a Store. It is safe for concurrent use.
type Client struct {
	*store.Store
	// Reach limits and reports the queues into which a call by id follows a job that was moved.
	Reach store.Reach

	sender *sender.Client
	ends   *endReader
}

// New returns a client that reads jobs from s, and sends its changes with the sender through. It does no I/O and
// starts no goroutine.
func New(s *store.Store, through *sender.Client) *Client {
	return &Client{Store: s, sender: through, ends: &endReader{poll: pollEnds}}
}

// WithReach returns a client that follows a moved job only into the queues that both c.Reach and reach allow, and
// that reports the job's new queue to both. For example, the HTTP API limits a client to the queues of the caller's
// token. An action then adds a second Reach, to learn where its job has gone, and the limit of the token must still
// hold for that action.
func (c *Client) WithReach(reach store.Reach) *Client {
	limited := *c
	limited.Reach = store.Reach{
		MayUse: func(queue string) bool { return c.Reach.Allows(queue) && reach.Allows(queue) },
		OnFollow: func(queue string) {
			c.Reach.Report(queue)
			reach.Report(queue)
		},
	}
	return &limited
}
