package nodecmd

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

// A node keeps only a few MB alive, and each job allocates about 3 kB. By default Go collects garbage
// whenever the heap has doubled, which is then every 900 jobs, and takes a fifth of the node's time. So a
// small heap may grow to five times its live size instead. A large heap, as with large payloads, keeps
// the default, because there the same factor would cost hundreds of MB.

const (
	defaultGCPercent = 100
	relaxedGCPercent = 400

	// smallHeap bounds the memory that the relaxed setting adds: three times this size.
	smallHeap = 10 << 20
)

// gcPercentFor returns the setting for a process in which the collector has found so many live bytes.
func gcPercentFor(live uint64) int {
	if live <= smallHeap {
		return relaxedGCPercent
	}
	return defaultGCPercent
}

// liveBytes returns the size by which Go plans its next collection.
func liveBytes() (sum uint64) {
	samples := []metrics.Sample{{Name: "/gc/heap/live:bytes"}, {Name: "/gc/scan/stack:bytes"}, {Name: "/gc/scan/globals:bytes"}}
	metrics.Read(samples)
	for _, s := range samples {
		sum += s.Value.Uint64()
	}
	return sum
}

// collector adjusts the setting after each collection.
type collector struct {
	mu        sync.Mutex
	percent   int
	isStopped bool
}

// relaxCollector makes Go collect less often while the heap is small, until stop is called. It changes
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
	if percent := gcPercentFor(liveBytes()); percent != c.percent {
		c.percent = percent
		debug.SetGCPercent(percent) // it stops all goroutines for a moment, so it is called only for a change
	}
	// Go has no hook for the end of a collection, but it runs the cleanup of an unreachable object then.
	runtime.AddCleanup(new([32]byte), (*collector).adjust, c)
}
