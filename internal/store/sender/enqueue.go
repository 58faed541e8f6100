package sender

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file turns jobs into a command, and the reply of Redis into their results. Suppose that a caller sends three
// jobs, and enqueue.lua answers "OED a7". There is one letter for each job: the first job is stored, the id of the
// second exists, and the unique key of the third belongs to the job a7. The caller gets three Results, with no
// error, with jobdata.ErrExists and with jobdata.ErrDuplicate.
//
// A caller with one job uses Enqueue. A caller with many uses Begin or BeginOne, which do not wait, so that it can
// prepare more jobs while the first are in flight.

// Job is a valid job that is about to be stored.
type Job struct {
	Queue, ID    string
	Payload      []byte // the sender copies it, so the caller can reuse the memory
	UniqueKey    string // as the user gave it; it is set if Terms.IsUnique is
	WaitReplicas int    // how many replicas must confirm the job
	Terms        jobdata.Terms

	// OnResult, unless it is nil, is called once with the job's result, on the goroutine of the caller.
	OnResult func(Result)
}

// Result is the outcome of an enqueue or a retry for one job. Users see it as queue.Result.
type Result struct {
	// ID is the job's id. It is set even if Err is not nil, provided that the job had an id by then. With
	// ErrDuplicate or Replaced, it is the id of the job that owns the unique key.
	ID string

	// Err is nil if the operation has succeeded for this job.
	Err error

	// Replaced is true if no new job was stored, because an existing job owned the unique key and has received
	// the new payload and options. See JobOptions.OnDuplicate.
	Replaced bool
}

func (r *Job) report(result Result) {
	if r.OnResult != nil {
		r.OnResult(result)
	}
}

// Enqueue stores one job. A lone caller sends it on its own goroutine.
func (c *Client) Enqueue(ctx context.Context, job *Job) Result {
	m := c.enqueueOne(job)
	outcomes, err := c.sender(job.Queue).do(ctx, m)
	result := m.result(0, outcomes, err)
	c.giveBack(m)
	return result
}

// Pending stands for jobs that are on their way to Redis. Call either Await or Drop, and only once.
type Pending struct {
	l   *sender
	m   *command
	err error // why the command was not queued
}

// Begin queues at least one job for sending, and returns at once. The jobs must be of one queue, and are stored in
// one call. Begin keeps the slice. If it fails, Await reports the error for each job.
func (c *Client) Begin(ctx context.Context, jobs []Job) Pending {
	l, m := c.sender(jobs[0].Queue), enqueueCommand(jobs)
	return Pending{l, m, l.begin(ctx, m)}
}

// BeginOne is Begin for one job of a stream of jobs. "at" is the job's position in the stream. "stops" records the
// stream's failures, so that no job of a strict group is stored after an earlier job of that group has failed. If
// BeginOne returns an error, that is the job's result.
func (c *Client) BeginOne(ctx context.Context, job *Job, stops *store.Stops, at int) (Pending, error) {
	l, m := c.sender(job.Queue), c.enqueueOne(job)
	if job.Terms.Group != "" {
		m.stops, m.at = stops, at
	}
	if err := l.begin(ctx, m); err != nil {
		c.giveBack(m)
		err = store.Wrap("enqueue", job.Queue, job.ID, err)
		job.report(Result{Err: err})
		return Pending{}, err
	}
	return Pending{l: l, m: m}, nil
}

// IsDone reports whether Await would return without waiting.
func (p Pending) IsDone() bool { return p.err != nil || len(p.m.done) > 0 }

// Await waits for the reply of Redis, or until ctx ends. It then calls the function "each" with the index and the
// result of every job.
func (p Pending) Await(ctx context.Context, each func(int, Result)) {
	outcomes, err := "", p.err
	if err == nil {
		outcomes, err = p.l.await(ctx, p.m)
	}
	for i := range p.m.jobs {
		each(i, p.m.result(i, outcomes, err))
	}
	if p.m.isPooled {
		p.l.c.giveBack(p.m)
	}
}

// Drop abandons the jobs. They are taken back if they have not been sent yet, and otherwise may be stored.
func (p Pending) Drop() {
	for i := range p.m.jobs {
		p.m.jobs[i].report(Result{Err: jobdata.ErrUnknown})
	}
	if !p.l.takeBack(p.m) {
		p.m.gone.Store(true)
	}
}

// enqueueCommand returns the command that stores jobs of one queue. It keeps the slice, and copies the payloads,
// because a command that is repeated may outlive its caller.
func enqueueCommand(jobs []Job) *command {
	m := &command{script: store.EnqueueScript, jobs: jobs}
	m.copyPayloads()
	return m
}

// enqueueOne is enqueueCommand for one job. It reuses a command that giveBack has returned to the pool. Each
// client has its own pool, because a channel that was made in a synctest bubble cannot be used outside that
// bubble.
func (c *Client) enqueueOne(r *Job) *command {
	m, ok := c.singles.Get().(*command)
	if !ok {
		m = &command{script: store.EnqueueScript, jobs: make([]Job, 1), done: make(chan struct{}, 1), isPooled: true}
	}
	m.jobs[0] = *r
	m.copyPayloads()
	return m
}

// maxSpareBytes is the largest buffer that a command in the pool keeps.
const maxSpareBytes = 16 << 10

// giveBack puts a command of enqueueOne into the pool, unless it is still in flight. The
// caller must not use it afterwards.
func (c *Client) giveBack(m *command) {
	if m.gone.Load() {
		return
	}
	m.jobs[0] = Job{}
	m.outcomes, m.err, m.stops = "", nil, nil
	if cap(m.payloads) > maxSpareBytes {
		m.payloads = nil
	}
	c.singles.Put(m)
}

// copyPayloads copies the payloads of the command's jobs into its own buffer. It also computes the totals of the
// command: the number of jobs, their bytes, and the most replicas that any job waits for.
func (m *command) copyPayloads() {
	m.items, m.bytes, m.replicas, m.unique = len(m.jobs), 0, 0, false
	for i := range m.jobs {
		m.bytes += len(m.jobs[i].Payload)
		if key := m.jobs[i].UniqueKey; key != "" {
			m.bytes, m.unique = m.bytes+32+2*len(key), true // enough for the encoded key
		}
		m.replicas = max(m.replicas, m.jobs[i].WaitReplicas)
	}
	if cap(m.payloads) < m.bytes {
		m.payloads = make([]byte, 0, m.bytes)
	}
	m.payloads = m.payloads[:0]
	for i := range m.jobs {
		from := len(m.payloads)
		if r := &m.jobs[i]; r.UniqueKey != "" { // the end of the header, so that jobs with different keys share their terms
			m.payloads = jobdata.AppendUniqueEnd(m.payloads, r.Terms.Kind, r.UniqueKey)
		}
		m.payloads = append(m.payloads, m.jobs[i].Payload...)
		m.jobs[i].Payload = m.payloads[from:]
	}
}

// refusals maps the outcome letters with which enqueue.lua rejects a job to their errors. The header of
// enqueue.lua explains each letter.
var refusals = map[byte]error{
	'E': jobdata.ErrExists, 'P': jobdata.ErrExists, 'Q': jobdata.ErrExists, 'H': jobdata.ErrReserved,
	'D': jobdata.ErrDuplicate, 'L': fmt.Errorf("%w; %w", jobdata.ErrDuplicate, jobdata.ErrNotKept),
}

// result returns the Result of job i of the command, and passes it to the job's OnResult. outcomes and err are what the
// sender returned for the whole command. outcomes contains one letter for each job.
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
	case err != nil && !unconfirmed:
	case outcome == 'C':
		err = jobdata.ErrReserved
	case outcome == 'F':
		err = jobdata.ErrQueueFull
	case err != nil && r.WaitReplicas > short.Have: // others of the batch may have wanted more
		err = fmt.Errorf("%w: %d of %d replicas have it", jobdata.ErrUnconfirmed, short.Have, r.WaitReplicas)
		if short.Why != nil {
			err = fmt.Errorf("%w: the replicas could not be counted with WAIT: %v", jobdata.ErrUnconfirmed, short.Why)
		}
		if refusals[outcome] != nil { // a repeat must not look confirmed
			err = fmt.Errorf("%w; %w", refusals[outcome], err)
		}
	case refusals[outcome] != nil:
		err = refusals[outcome]
	default:
		r.report(result)
		return result
	}
	result.Err = store.Wrap("enqueue", r.Queue, result.ID, err)
	r.report(result)
	return result
}

// hasUnique reports whether the batch enqueues a unique job.
func (f *batch) hasUnique() bool {
	return slices.ContainsFunc(f.commands, func(m *command) bool { return m.unique })
}

// hasOwner reports whether an outcome of enqueue.lua says that another job has the key.
func hasOwner(outcome byte) bool { return outcome == 'D' || outcome == 'L' || outcome == 'R' }

// takeOwners sets m.owners. ids lists, separated by spaces, the job that owns the unique key of each duplicate
// in the batch. takeOwners takes one id for each duplicate of m, and returns the remaining ids for the next
// commands.
func (m *command) takeOwners(ids string) string {
	m.owners = make([]string, len(m.outcomes))
	for i, outcome := range m.outcomes {
		if hasOwner(byte(outcome)) {
			m.owners[i], ids, _ = strings.Cut(ids, " ")
		}
	}
	return ids
}
