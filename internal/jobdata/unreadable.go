package jobdata

import (
	"time"
)

// A job is unreadable if a worker cannot decode its payload. During a deploy, a worker with another release of the
// user's program may be able to decode it. So a node can put such a job off instead of making it dead, which
// package node/internal/releases decides. This file computes how long the job may wait for such a worker.

// These limit how long an unreadable job waits, counted from the first time that a worker could not read it. Pull
// workers report no release, so their limit is short.
const (
	UnreadableFor       = 24 * time.Hour   // on Go nodes; limited, because two programs may share a kind for good
	UnreadablePulledFor = 10 * time.Minute // on pull workers

	// unreadableHoldsFor applies to a job that keeps newer jobs from starting, although its user has said that the
	// newer jobs matter more: see Header.HoldsNewerJobs. It is long enough for the job to reach each release that
	// is running.
	unreadableHoldsFor = time.Minute
)

// UnreadableWait describes how long an unreadable job may wait.
type UnreadableWait struct {
	Since, Until int64 // the start and the latest end of the wait, in Unix ms
	LongestDelay int64 // the longest delay between two tries, in ms: the job's Backoff.Max
}

// UnreadableWait returns the wait of a job that has been unreadable since a Unix time in ms. isPulled says that a
// pull worker has failed to read it.
//
// A job that expires waits for at most half of the time that it has left. With 10 minutes left, it waits for 5. So
// it ends as a dead job with its error, and is not cancelled as expired.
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
