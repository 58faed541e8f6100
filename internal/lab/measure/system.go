package measure

import (
	"context"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/queue"
)

// A comparison of Kelpie with other job systems is fair only if all of them run the same benchmark code. So
// test/bench/peers wraps each other system in the small interface System, and passes it to Run. The measures are
// written for Kelpie's requests and jobs, and otherSystem translates these for the other system.

// System is another job system. The measures enqueue-single, enqueue, enqueue-bulk,
// drain, drain-json, flow, trickle, pickup, lateness and memory (of waiting and delayed
// jobs) run on it in the same way as on Kelpie. It must be safe for concurrent use.
type System interface {
	// Enqueue stores the jobs with one call, if the system has a call for many.
	Enqueue(ctx context.Context, jobs []Job) error
	// Work runs handlers until ctx ends, and then finishes the jobs it has taken.
	// Each handler calls handle with the payload of its job and does nothing else.
	Work(ctx context.Context, workers int, handle func(payload []byte)) error
	// Unfinished counts the jobs that are waiting, delayed or running.
	Unfinished(ctx context.Context) (int, error)
}

// Job is a job of another system.
type Job struct {
	Payload []byte    // JSON
	Due     time.Time // zero: now
}

// Storage is implemented by a System that keeps its jobs outside Redis. The bench then asks the Storage for its
// cost and to clean up, instead of asking Redis.
type Storage interface {
	Usage(context.Context) (Usage, error)
	Clear(context.Context) error // removes all jobs
}

// Usage is what a Storage has spent since its start.
type Usage struct {
	CPU   float64 // CPU time in seconds
	Bytes float64 // the space that the jobs take
}

// otherSystem translates between a System and the measures, which work with the
// requests and jobs of Kelpie.
type otherSystem struct {
	System
	mu  sync.Mutex
	due map[int]time.Time // the due times of delayed jobs, by job number
}

// enqueue stores the jobs of some requests.
func (s *otherSystem) enqueue(ctx context.Context, requests []queue.Request) error {
	jobs := make([]Job, len(requests))
	for i, r := range requests {
		jobs[i].Payload = r.Payload
		if r.Delay > 0 {
			due := time.Now().Add(r.Delay).Truncate(time.Millisecond) // most systems keep milliseconds
			jobs[i].Due = due
			s.mu.Lock()
			s.due[numberIn(r.Payload, math.MaxInt)] = due
			s.mu.Unlock()
		}
	}
	return s.Enqueue(ctx, jobs)
}

// work runs handlers until ctx ends.
func (s *otherSystem) work(ctx context.Context, workers int, h handler) error {
	err := s.Work(ctx, workers, func(payload []byte) {
		job := &queue.Job[[]byte]{In: payload}
		s.mu.Lock()
		job.DueAt = s.due[numberIn(payload, math.MaxInt)]
		s.mu.Unlock()
		job.Fence = math.MaxInt64 // only Kelpie has fences; this value never makes a job look early
		_ = h(ctx, job)
	})
	if err == nil && ctx.Err() == nil {
		err = errors.New("the workers ended by themselves")
	}
	return err
}

// readStorage returns a reading of a System that does not use Redis.
func readStorage(ctx context.Context, s Storage) (reading, error) {
	u, err := s.Usage(ctx)
	return reading{at: time.Now(), cpu: u.CPU, memory: u.Bytes, commands: unknown, reads: unknown}, err
}
