package nodecmd

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
	"time"
)

// A node keeps little memory alive, but each job allocates some. By default Go collects garbage whenever the
// heap has doubled, so a busy node with a small heap collects very often, and loses time for its jobs. This
// file lets such a heap grow to five times its live size instead (GOGC=400).
//
// A large heap keeps the default, because there the same factor would cost much more memory. A node that runs
// few jobs, such as jobs with large payloads, also keeps the default, because more memory would not make it faster.

const (
	defaultGCPercent = 100
	relaxedGCPercent = 400

	// smallHeap is the largest live heap that gets the relaxed setting. That setting adds three times the live
	// heap, so it costs at most 30 MiB.
	smallHeap = 10 << 20

	// busyRate is the number of allocations a second from which a node counts as busy. About 1,000 enqueues over
	// HTTP cause that many.
	busyRate = 100_000
)

// heapReading is what the runtime reports after a collection.
type heapReading struct {
	at          time.Time
	live        uint64 // bytes; by this size Go plans its next collection
	allocations uint64 // since the start of the process
}

func readHeap() heapReading {
	s := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}, {Name: "/gc/heap/allocs:objects"}}
	metrics.Read(s)
	return heapReading{time.Now(), s[0].Value.Uint64() + s[1].Value.Uint64() + s[2].Value.Uint64(), s[3].Value.Uint64()}
}

// collector adjusts GOGC after each garbage collection.
type collector struct {
	mu        sync.Mutex
	since     heapReading // the start of the time in which allocations are being counted
	isBusy    bool
	percent   int
	isStopped bool
}

// percentAfter returns the setting that suits a new reading. Allocations are counted over at least a second,
// so that the start of the process does not count as work.
func (c *collector) percentAfter(now heapReading) int {
	if seconds := now.at.Sub(c.since.at).Seconds(); seconds >= 1 {
		c.isBusy = float64(now.allocations-c.since.allocations) >= busyRate*seconds
		c.since = now
	}
	if c.isBusy && now.live <= smallHeap {
		return relaxedGCPercent
	}
	return defaultGCPercent
}

// relaxCollector makes Go collect less often while the heap is small and busy, until stop is called. It changes
// nothing if the operator has set GOGC or GOMEMLIMIT.
func relaxCollector() (stop func()) {
	if os.Getenv("GOGC") != "" || os.Getenv("GOMEMLIMIT") != "" {
		return func() {}
	}
	c := &collector{percent: defaultGCPercent}
	c.adjust()
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.isStopped = true
		debug.SetGCPercent(defaultGCPercent)
	}
}

func (c *collector) adjust() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isStopped {
		return
	}
	if percent := c.percentAfter(readHeap()); percent != c.percent {
		c.percent = percent
		debug.SetGCPercent(percent) // it stops all goroutines for a moment, so it is called only for a change
	}
	// Go has no hook for the end of a collection, but it runs the cleanup of an unreachable object then.
	runtime.AddCleanup(new([32]byte), (*collector).adjust, c)
}
