// Package queuecontrol has what Kelpie's own packages do with the types of package queue, and users do not.
//
// For example, the HTTP API enqueues a job for a request with an Idempotency-Key. It must give the job that key,
// which no field of a queue.Request can express. It writes:
//
//	queuecontrol.Private.SetKeyed(&request, key)
//	id, err := client.Enqueue(ctx, request)
//
// Package queue implements these calls in controls.go, where they can reach its private fields.
package queuecontrol

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/jobstore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Private has the calls. If package queue lacks one of them, each program and test that imports this package panics
// at its start.
var Private = jobstore.QueueControls.(Calls)

// Calls are the private calls of package queue.
type Calls interface {
	// Jobs returns the calls that read and change the jobs of a client by id.
	Jobs(c *queue.Client) *jobstore.Client
	// WithReach returns a client whose calls follow a moved job only as jobstore.Client.WithReach says. Both clients
	// share their connections and hooks, and Close closes both.
	WithReach(c *queue.Client, reach store.Reach) *queue.Client

	// RunHooks calls the hooks that OnEnqueue has registered, and adds their metadata to r.
	RunHooks(ctx context.Context, c *queue.Client, r *queue.Request)
	// EnqueueIndependent is EnqueueMany for jobs that come from different callers. A job that is not stored does not
	// stop the later jobs of its strict group.
	EnqueueIndependent(ctx context.Context, c *queue.Client, requests []queue.Request) []queue.Result
	// EnqueueRows enqueues the jobs of outbox rows in one queue, and writes the outcome of requests[i] into rows[i].
	// readAt is a time of the queue's Redis, in ms, from before the rows were read.
	EnqueueRows(ctx context.Context, c *queue.Client, requests []queue.Request, rows []store.OutboxRow, readAt int64) error

	// RunSchedule is Client.RunSchedule with an idempotency key, which may be nil. Unless tick is zero, the run is
	// for that past tick, and its expiry counts from now.
	RunSchedule(ctx context.Context, c *queue.Client, name string, tick time.Time, k *jobdata.Keyed) (id string, _ error)
	// Definition validates a schedule, and returns it in the form that Redis stores.
	Definition(s queue.Schedule) (schedulestore.ScheduleDefinition, error)
	// Watch returns the details from which the problems of a schedule are reported, such as its missed ticks.
	Watch(s *queue.ScheduleInfo) *schedulestore.Watch

	// SetKeyed makes a job take its id from an idempotency key. nil removes the key.
	SetKeyed(r *queue.Request, k *jobdata.Keyed)
	// SetCopied makes a job a copy of a stored job. copied contains the options that a Request cannot express.
	SetCopied(r *queue.Request, copied jobdata.Copied)
	// IgnoreCapacity lets a job into a queue that is at its capacity.
	IgnoreCapacity(r *queue.Request)
	// TypeMark returns the request's field for the mark of the Go type that has written its payload.
	TypeMark(r *queue.Request) *jsonshape.Mark
	// Terms validates a request, and returns its queue and its options in the encoding that enqueue.lua takes. The
	// options mark the job's id as chosen by the caller.
	Terms(r queue.Request) (queue, terms string, _ error)

	// Within returns a copy of the filter that ties a count or a bulk operation to the other calls of one action.
	Within(f queue.Filter, s bulkstore.Scope) queue.Filter
	// OnSearched returns a copy of the filter whose searches call report after each step, with the number of jobs
	// that the step has read.
	OnSearched(f queue.Filter, report func(jobs int)) queue.Filter
	// Fits reports whether a job matches the filter, whose IDs and Limit it ignores. A record from a listing does
	// not contain the payload, so it matches no filter that sets Payload.
	Fits(f queue.Filter, r *queue.Record) bool
}
