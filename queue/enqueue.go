package queue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/google/uuid"
	"go.opentelemetry.io/otel/trace"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Request is one job to enqueue.
type Request struct {
	Kind    string
	Payload []byte // any bytes; copied, so you can change it after Enqueue returns
	JobOptions

	chosen  bool
	exempt  bool       // a full queue takes it
	ownSpan bool       // span was started for this request
	span    trace.Span // stored with the job; may be nil
	keyed   *store.Keyed
	copied  store.Copied
}

// SetKeyed gives the job its identity under an idempotency key, or none. It is for Kelpie's own
// packages and may change with any release.
func (r *Request) SetKeyed(k *store.Keyed) { r.keyed = k }

// Result is the outcome for one of many jobs.
type Result struct {
	ID  string // also with an error, if the job had an id already
	Err error

	Replaced bool // no new job was stored: job ID had the unique key, and got the new content
}

// Enqueue adds one job and returns its id once Redis has stored it. If Redis does not
// answer, Enqueue repeats the command for Options.Patience, or until ctx ends. It may
// notice a cancellation up to 100 ms late. The job is stored if there is no error. The errors mean:
//
//   - ErrExists: the chosen id is taken, also by a dead job: see JobOptions. Nothing was stored.
//   - ErrReserved: the job with the chosen id was cancelled or removed within the last 10
//     minutes. Nothing was stored.
//   - ErrDuplicate: the job with the returned id has the unique key. Nothing was stored. With
//     ErrNotKept it is too late to await that job.
//   - ErrQueueFull: the queue is at its capacity. Nothing was stored. Enqueue does not wait for room.
//   - ErrUnknown: the job may be stored. If you chose its id, you can safely call Enqueue
//     again until 10 minutes after the job's end.
//   - ErrUnconfirmed: the job is stored, but on fewer replicas than wanted. After a repeat the
//     error is also ErrExists or ErrDuplicate.
//   - Any other error: nothing was stored.
func (c *Client) Enqueue(ctx context.Context, r Request) (string, error) {
	if err := c.prepare(ctx, &r); err != nil {
		return "", err
	}
	r.exempt = r.chosen && c.call.IgnoreCapacity
	r.copied = c.call.Copied
	result := c.enqueuePrepared(ctx, &r)
	return result.ID, result.Err
}

// enqueuePrepared stores one job. A lone caller sends it on its own goroutine.
func (c *Client) enqueuePrepared(ctx context.Context, r *Request) Result {
	r.startSpan(ctx)
	m := c.enqueueOne(r)
	outcomes, err := c.sender(r.Queue).do(ctx, m)
	result := m.result(0, outcomes, err)
	c.giveBack(m)
	return result
}

// EnqueueMany adds jobs and returns a result for each, in the same order. Jobs of one
// queue keep their order. They are stored in batches, and a failed batch does not undo
// others. So a job can be stored although an earlier one got ErrQueueFull. For more jobs
// than fit in memory use EnqueueAll.
//
// A strict group gets no gap: if one of its jobs is not stored, its later jobs fail too, with an
// error of the same kind. If the name of that group or its queue is invalid, all later strict jobs
// fail. ErrExists, ErrReserved and ErrDuplicate stop no group.
func (c *Client) EnqueueMany(ctx context.Context, requests []Request) []Result {
	if len(requests) == 1 {
		r := requests[0]
		if err := c.prepare(ctx, &r); err != nil {
			return []Result{{ID: r.ID, Err: err}}
		}
		return []Result{c.enqueuePrepared(ctx, &r)}
	}
	if hasStrictJobs(requests) && !c.call.IndependentJobs {
		return c.enqueueInOrder(ctx, requests)
	}
	results := make([]Result, len(requests))
	byQueue := map[string][]int{}
	for i := range requests {
		queue := cmp.Or(requests[i].Queue, DefaultQueue)
		byQueue[queue] = append(byQueue[queue], i)
	}
	var wg sync.WaitGroup
	for _, at := range byQueue {
		wg.Go(func() { c.enqueueQueue(ctx, requests, at, results) })
	}
	wg.Wait()
	return results
}

// enqueueQueue sends the requests of one queue in chunks. It prepares the next chunks while
// the first is in flight, and these share a round trip.
func (c *Client) enqueueQueue(ctx context.Context, requests []Request, at []int, results []Result) {
	var out []chunk // in flight, the oldest first
	items, bytes := 0, 0
	for len(at) > 0 {
		var next chunk
		next, at = c.chunk(ctx, requests, at, results)
		if len(next.jobs) > 0 {
			next.sender = c.sender(next.jobs[0].Queue)
			next.command = enqueueCommand(next.jobs)
			next.err = next.sender.begin(ctx, next.command)
			out, items, bytes = append(out, next), items+len(next.jobs), bytes+next.bytes
		}
		for len(at) > 0 && (items > streamItems || bytes > streamBytes) {
			items, bytes = items-len(out[0].jobs), bytes-out[0].bytes
			out[0].finish(ctx, results)
			out = out[1:]
		}
	}
	for i := range out {
		out[i].finish(ctx, results)
	}
}

// chunkItems bounds a chunk. It is small, so that Redis does not wait long for the
// first one.
const chunkItems = 100

// chunk is one command of EnqueueMany.
type chunk struct {
	jobs    []Request
	bytes   int   // of payload
	at      []int // their indices in the results
	sender  *sender
	command *command
	err     error // why it was not sent
}

// chunk prepares as many requests as fit into a chunk, and returns the indices of the rest.
// It sets the result of each invalid request.
func (c *Client) chunk(ctx context.Context, requests []Request, at []int, results []Result) (chunk, []int) {
	k := chunk{jobs: make([]Request, 0, min(len(at), chunkItems)), at: at[:0]}
	for n, i := range at {
		r := requests[i]
		if len(k.jobs) == chunkItems || len(k.jobs) > 0 && k.bytes+len(r.Payload) > store.MaxBatchBytes {
			return k, at[n:]
		}
		err := c.prepare(ctx, &r)
		results[i] = Result{ID: r.ID, Err: err}
		if err == nil {
			r.startSpan(ctx)
			k.bytes += len(r.Payload)
			k.jobs, k.at = append(k.jobs, r), append(k.at, i)
		}
	}
	return k, nil
}

// finish waits for its outcomes.
func (k *chunk) finish(ctx context.Context, results []Result) {
	outcomes, err := "", k.err
	if err == nil {
		outcomes, err = k.sender.await(ctx, k.command)
	}
	for j, i := range k.at {
		results[i] = k.command.result(j, outcomes, err)
	}
}

// Check returns the error with which a client with this Options.MaxPayload would refuse the
// request. It does no I/O.
func (r Request) Check(maxPayload int) error {
	return r.validate(cmp.Or(maxPayload, DefaultMaxPayload))
}

// Terms returns the queue of a job with a chosen id, and its options as enqueue.lua takes them. It
// is for Kelpie's own packages and may change with any release.
func (r Request) Terms() (queue, terms string, err error) {
	if err := r.validate(len(r.Payload)); err != nil {
		return "", "", err
	}
	r.chosen = true
	return r.Queue, r.terms(), nil
}

// validate checks a request and fills in its defaults.
func (r *Request) validate(maxPayload int) error {
	if err := CheckName("kind", r.Kind); err != nil {
		return err
	}
	if err := r.JobOptions.check(); err != nil {
		return err
	}
	if len(r.Payload) > maxPayload {
		return fmt.Errorf("payload of %d bytes: %w of %d bytes%w", len(r.Payload), ErrTooLarge, maxPayload, store.BadInput)
	}
	return nil
}

// prepare validates a request and gives it its id.
func (r *Request) prepare(maxPayload int) error {
	if err := r.validate(maxPayload); err != nil {
		return err
	}
	if r.keyed != nil { // after the check, so that a unique job can have it too
		r.ID = r.keyed.ID
	}
	r.chosen = r.ID != ""
	if !r.chosen {
		id, err := uuid.NewV7()
		if err != nil {
			return err
		}
		r.ID = id.String()
	}
	return nil
}

// refusals are the errors of those outcomes of enqueue.lua that store nothing.
var refusals = map[byte]error{'E': ErrExists, 'P': ErrExists, 'Q': ErrExists, 'H': ErrReserved, 'D': ErrDuplicate, 'L': fmt.Errorf("%w; %w", ErrDuplicate, ErrNotKept)}

// result returns the result of job i, from what await has returned for its command. It ends
// the span of the job.
func (m *command) result(i int, outcomes string, err error) Result {
	r, outcome := &m.jobs[i], byte(0)
	if i < len(outcomes) {
		outcome = outcomes[i]
	}
	result := Result{ID: r.ID, Replaced: outcome == 'R'}
	if hasOwner(outcome) {
		result.ID = m.owners[i]
	}
	switch short, unconfirmed := errors.AsType[*store.UnconfirmedError](err); {
	case m.unique && err != nil && strings.Contains(err.Error(), "permissions to access"): // a key
		err = fmt.Errorf("%w: %w", store.ErrUniqueNotAllowed, err)
	case err != nil && !unconfirmed:
	case outcome == 'C':
		err = ErrReserved
	case outcome == 'F':
		err = ErrQueueFull
	case err != nil && r.WaitReplicas > short.Have: // others of the batch may have wanted more
		err = fmt.Errorf("%w: %d of %d replicas have it", ErrUnconfirmed, short.Have, r.WaitReplicas)
		if short.Why != nil {
			err = fmt.Errorf("%w: the replicas could not be counted with WAIT: %v", ErrUnconfirmed, short.Why)
		}
		if refusals[outcome] != nil { // a repeat must not look confirmed
			err = fmt.Errorf("%w; %w", refusals[outcome], err)
		}
	case refusals[outcome] != nil:
		err = refusals[outcome]
	default:
		r.endSpan(result)
		return result
	}
	result.Err = store.Wrap("enqueue", r.Queue, result.ID, err)
	r.endSpan(result)
	return result
}
