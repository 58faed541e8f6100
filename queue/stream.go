package queue

import (
	"context"
	"iter"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// A program may want to enqueue more jobs than fit into its memory, such as one job for each row of a huge table.
// EnqueueAll takes the jobs from an iterator, and hands each job to package sender at once, without waiting for the
// reply. It keeps a list of the jobs in flight, and yields their results in order. When that list is full, it stops
// reading the source until the oldest result has arrived.

// These constants limit the jobs that EnqueueAll has read but not yet reported. They leave room for two batches, so
// that the next batch is prepared while the first batch is in flight.
const (
	streamItems = 2 * sender.MaxJobs
	streamBytes = 4 * store.MaxBatchBytes
)

// EnqueueAll enqueues a stream of jobs, and yields their results in the same order, each with its index,
// counted from 0. Nothing is enqueued until you range over the result. Jobs of the same queue keep their order.
//
// Result.Err contains the error that Enqueue would return for the job. An error of one job does not affect the
// other jobs, except in a group with OrderStrict: see EnqueueMany.
//
// Each job is handed over for sending before the next job is read, so a slow source delays no job. Jobs that
// are read while a batch is on its way to Redis go into the next batch. EnqueueAll reads at most 1,000 jobs or
// 4 MiB of payload ahead of the results that your loop has received, so its memory use is bounded.
//
// The payload is copied before the next job is read, so the source can reuse its buffer. Both requests and the
// loop body run on the caller's goroutine. If you break out of the loop, the jobs that were read but have no
// result yet may or may not be stored. After ctx ends, at most one more job is read, and its result contains
// the error.
func (c *Client) EnqueueAll(ctx context.Context, requests iter.Seq[Request]) iter.Seq2[int, Result] {
	return c.stream(ctx, func(yield func(Request, error) bool) {
		for r := range requests {
			if !yield(r, nil) {
				return
			}
		}
	})
}

// EnqueueAll enqueues one job of this kind for each input that ins yields, all with the options o. It yields
// the results in the same order. Client.EnqueueAll describes the batching and the errors.
func (k Kind[In]) EnqueueAll(ctx context.Context, c *Client, ins iter.Seq[In], o ...JobOptions) iter.Seq2[int, Result] {
	return c.stream(ctx, func(yield func(Request, error) bool) {
		for in := range ins {
			if !yield(k.request(in, o)) {
				return
			}
		}
	})
}

// stream is EnqueueAll for a source that can yield an error in place of a request.
func (c *Client) stream(ctx context.Context, requests iter.Seq2[Request, error]) iter.Seq2[int, Result] {
	return func(yield func(int, Result) bool) {
		s := &stream{c: c, ctx: ctx, yield: yield}
		defer s.drop()
		for r, err := range requests {
			ended := ctx.Err() != nil
			s.add(r, err)
			if !s.report(streamItems, streamBytes) {
				return
			}
			if ended {
				break
			}
		}
		s.report(0, 0)
	}
}

// stream tracks the jobs of one call of EnqueueAll whose results are not yet reported, in the order of the
// source.
type stream struct {
	c        *Client
	ctx      context.Context
	yield    func(int, Result) bool
	out      []streamed  // the jobs without a reported result, the oldest first
	bytes    int         // the total size of the payloads in out
	reported int         // how many results were yielded
	stops    store.Stops // the strict groups in which a job has failed
}

// streamed is one job of a stream. If it could not be sent, err says why.
type streamed struct {
	id   string
	sent sender.Pending
	size int // of the payload
	err  error
}

// add queues a job with the sender of its queue, without waiting for the result. If err is not nil, or the job
// is invalid, add only records the error, so that the results stay in order.
func (s *stream) add(r Request, err error) {
	one, at := streamed{size: len(r.Payload)}, s.reported+len(s.out)
	if err == nil {
		err = s.c.prepare(s.ctx, &r)
	}
	one.id = r.ID
	if err == nil {
		job := r.start(s.ctx)
		one.sent, err = s.c.sender.BeginOne(s.ctx, &job, &s.stops, at)
	}
	one.err = err
	if err != nil {
		s.stops.Fail(r.inBatch(at), err)
	}
	s.bytes += one.size
	s.out = append(s.out, one)
}

// report yields the results that have arrived, oldest first. It also waits for further results for as long as out
// contains at least items jobs, or more than bytes bytes of payload. So report(0, 0) waits for all results. It
// returns false if the caller has left its loop.
func (s *stream) report(items, bytes int) bool {
	for len(s.out) > 0 {
		mustWait := len(s.out) >= items || s.bytes > bytes
		if !mustWait && !s.out[0].known() {
			break
		}
		one := s.out[0]
		s.out[0] = streamed{}
		s.out = s.out[1:]
		s.bytes -= one.size
		s.reported++
		if !s.yield(s.reported-1, s.result(one)) {
			return false
		}
	}
	return true
}

// known reports whether the result has arrived.
func (one streamed) known() bool { return one.err != nil || one.sent.IsDone() }

// result waits for the result of a job, and returns it.
func (s *stream) result(one streamed) Result {
	result := Result{ID: one.id, Err: one.err}
	if one.err == nil {
		one.sent.Await(s.ctx, func(_ int, r sender.Result) { result = Result(r) })
	}
	return result
}

// drop abandons the jobs whose results the caller has not taken.
func (s *stream) drop() {
	for _, one := range s.out {
		if one.err == nil {
			one.sent.Drop()
		}
	}
}
