package jobdata

import (
	"time"
)

// A job is unreadable if a worker cannot decode its payload. During a deploy, another release may be able to. So a
// node can put such a job off instead of making it dead: see package node/internal/releases. This file has what
// the job itself stores and allows for that.

// How long an unreadable job waits at most, from the first time that a worker could not read it.
const (
	UnreadableFor       = 24 * time.Hour   // on Go nodes; two programs may share a kind for good
	UnreadablePulledFor = 10 * time.Minute // on pull workers, which have no release

	// unreadableHoldsFor is for a job that keeps newer jobs from starting, although its user has said that these
	// matter more. It is long enough to reach each release that is running.
	unreadableHoldsFor = time.Minute
)

// UnreadableWait describes how an unreadable job may wait.
type UnreadableWait struct {
	Since, Until int64 // Unix times in ms
	LongestDelay int64 // ms; the job's backoff_max
}

// UnreadableWait returns the wait of a job that has been unreadable since a time. A job that expires keeps half of
// its time, so that it ends as a dead job with its error, and is not cancelled.
func (h *Header) UnreadableWait(since int64, isPulled bool) UnreadableWait {
	longest := UnreadableFor
	if h.HoldsNewerJobs() {
		longest = unreadableHoldsFor
	} else if isPulled {
		longest = UnreadablePulledFor
	}
	w := UnreadableWait{Since: since, Until: since + longest.Milliseconds(), LongestDelay: FillBackoff(h.Backoff).Max.Milliseconds()}
	if h.Expires > 0 {
		w.Until = min(w.Until, (since+h.DueAt()+h.Expires.Milliseconds())/2)
	}
	return w
}
