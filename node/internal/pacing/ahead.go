package pacing

import (
	"math"
	"sync/atomic"
	"time"
)

// If Redis is far away and handlers are short, a worker would spend most of its time waiting for its next job. The
// node then prefetches: it claims jobs "ahead", before a slot is free for them. This file measures the times of
// requests and handlers, and computes from them how many jobs to prefetch.
//
// For example, a request takes 4 ms, a handler takes 2 ms, and the queue has 10 slots. The node holds enough jobs
// for the time of 2.5 requests, which is 2.5 × 10 × 4 / 2 = 50 jobs.

// Limits of prefetching.
const (
	LongestAhead = 250 * time.Millisecond // a job that has waited this long returns to its queue

	aheadCalls      = 2.5 // a node holds enough jobs for the time of this many requests
	mostAhead       = 200 // the most prefetched jobs on a node
	mostAheadWorker = 4   // or this many for each worker, if that is more

	// Prefetching gains too little if a handler takes longer than shortCalls requests, or longer than shortHandler.
	shortCalls   = 20
	shortHandler = LongestAhead / 2

	handlersInMean = 8 // the mean covers about this many handlers; until they have ended, handlers count as long
)

// Times tracks the mean duration of a queue's requests and handlers. Only Handled is safe for concurrent use.
type Times struct {
	call time.Duration

	// Handlers that end at the same time may overwrite each other's update, which an estimate can tolerate.
	meanHandler, handlers atomic.Int64
}

// Called records the duration of a request. The duration is capped, so that a single slow request, as in a
// failover, changes the mean little.
func (t *Times) Called(took time.Duration) { t.call += (min(took, LongestAhead/4) - t.call) / 4 }

// Handled records the duration of a handler.
func (t *Times) Handled(took time.Duration) {
	n := t.handlers.Load()
	if n < handlersInMean {
		n = t.handlers.Add(1)
	}
	mean := t.meanHandler.Load()
	t.meanHandler.Store(mean + (int64(min(took, time.Second))-mean)/n)
}

// ForgetHandlers makes the handlers count as long until new ones have been measured. Call it when prefetched jobs
// have waited too long, which shows that the mean is wrong.
func (t *Times) ForgetHandlers() { t.handlers.Store(0) }

func (t *Times) handler() time.Duration { return time.Duration(t.meanHandler.Load()) }

// AreShort reports whether handlers are so short that, without prefetching, workers would be idle for a notable
// part of the time.
func (t *Times) AreShort() bool {
	return t.handlers.Load() >= handlersInMean && t.handler() < min(shortCalls*t.call, shortHandler)
}

// AreBriefBesideCalls reports whether a worker spends a third of its time or more waiting for the request that
// brings its next job.
func (t *Times) AreBriefBesideCalls() bool {
	return t.handlers.Load() >= handlersInMean && t.handler() < 2*t.call
}

// Ahead returns how many prefetched jobs a queue should hold. slots is the queue's share of the node's workers.
func (t *Times) Ahead(slots float64, workers int) int {
	if slots == 0 || !t.AreShort() {
		return 0
	}
	most := float64(max(mostAhead, mostAheadWorker*workers)) * slots / float64(workers)
	jobs := min(aheadCalls*slots*float64(t.call)/float64(max(t.handler(), 1)), most)
	if jobs < 0.5 { // even one job would wait too long for a slot
		return 0
	}
	return int(math.Ceil(jobs))
}

// Linger returns how long the next request should wait for the held (prefetched) jobs to start. Waiting pays if
// they need less than half the time of a request, because one request can then carry their results and fetch a full
// batch. Otherwise it returns 0.
func (t *Times) Linger(held int, slots float64) time.Duration {
	if moment := t.call / 2; float64(held)*float64(t.handler()) < float64(moment)*slots {
		return moment
	}
	return 0
}
