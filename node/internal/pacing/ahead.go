package pacing

import (
	"math"
	"sync/atomic"
	"time"
)

// Amounts and times of the jobs that a node takes ahead, so that its handlers do not idle during a call.
const (
	LongestAhead = 250 * time.Millisecond // then a job goes back to its queue

	aheadCalls      = 2.5 // a node holds the work for the time of so many calls
	mostAhead       = 200 // jobs of a node
	mostAheadWorker = 4   // or so many for each worker, if that is more

	// Handlers that take longer than so many calls, or than this time, gain too little.
	shortCalls   = 20
	shortHandler = LongestAhead / 2

	handlersInMean = 8 // about so many count. Until they have ended, handlers are taken for long
)

// Times has the mean times of a queue's requests and handlers. Only Handled is safe for concurrent use.
type Times struct {
	call time.Duration

	// Concurrent handlers may drop each other's times.
	meanHandler, handlers atomic.Int64
}

// Called notes the time of a request. A single slow one, as in a failover, counts little.
func (t *Times) Called(took time.Duration) { t.call += (min(took, LongestAhead/4) - t.call) / 4 }

// Handled notes the time of a handler.
func (t *Times) Handled(took time.Duration) {
	n := t.handlers.Load()
	if n < handlersInMean {
		n = t.handlers.Add(1)
	}
	mean := t.meanHandler.Load()
	t.meanHandler.Store(mean + (int64(min(took, time.Second))-mean)/n)
}

// ForgetHandlers takes handlers for long ones again, since jobs have waited in vain.
func (t *Times) ForgetHandlers() { t.handlers.Store(0) }

func (t *Times) handler() time.Duration { return time.Duration(t.meanHandler.Load()) }

// AreShort reports that handlers would idle for a notable part of the time without jobs ahead.
func (t *Times) AreShort() bool {
	return t.handlers.Load() >= handlersInMean && t.handler() < min(shortCalls*t.call, shortHandler)
}

// AreBriefBesideCalls reports that a worker spends a third of its time or more on the call for its next job.
func (t *Times) AreBriefBesideCalls() bool {
	return t.handlers.Load() >= handlersInMean && t.handler() < 2*t.call
}

// Ahead returns how many jobs a queue should hold that has some of the slots of a node.
func (t *Times) Ahead(slots float64, workers int) int {
	if slots == 0 || !t.AreShort() {
		return 0
	}
	most := float64(max(mostAhead, mostAheadWorker*workers)) * slots / float64(workers)
	jobs := min(aheadCalls*slots*float64(t.call)/float64(max(t.handler(), 1)), most)
	if jobs < 0.5 { // one job would wait too long for its queue's turn
		return 0
	}
	return int(math.Ceil(jobs))
}

// Linger returns how long the next request waits for the held jobs to start. If that takes only a
// moment, one request can bring their results and a full load of new jobs.
func (t *Times) Linger(held int, slots float64) time.Duration {
	if moment := t.call / 2; float64(held)*float64(t.handler()) < float64(moment)*slots {
		return moment
	}
	return 0
}
