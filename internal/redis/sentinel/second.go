package sentinel

import (
	"sync"
	"time"
)

// Once one replica has acknowledged a reply, there are two ways to confirm it: wait for the second replica, or ask
// the Sentinels. Waiting is normally quicker. But if the second replica is down or has a slow disk, each call would
// wait up to 100 ms for it.
//
// So every 250 ms, one call measures how much later the second replica answers. Suppose that it is 30 ms later in
// five measurements in a row, while the Sentinels answer in 1 ms. Calls then skip it and ask the Sentinels, and
// every 5 s one call tries it again. The same happens after it has once failed to answer in time.

const (
	skipSecondFor = 5 * time.Second        // after this time, one call tries the second replica again
	measureEvery  = 250 * time.Millisecond // the time between two measurements, while the second replica is quick
	slowInARow    = 5                      // after so many slow measurements in a row, it counts as slow

	// slowMargin is how much longer than a question to the Sentinels the second replica may take without being
	// slow.
	slowMargin = 2 * time.Millisecond
)

// plan says how a call treats the second replica.
type plan int

const (
	waitForSecond plan = iota
	measureSecond      // wait for it, and measure how much later than the first it answers
	skipSecond         // do not wait for it; ask the Sentinels unless it has already answered
)

// secondReplica chooses the quicker way to a confirmation: the answer of the second replica, or the answers of the
// Sentinels. Both ways are equally safe, so a wrong choice costs only time.
type secondReplica struct {
	mu        sync.Mutex
	isMissing bool      // it has not answered in time
	slowRuns  int       // measurements in a row in which the Sentinels would have been quicker
	next      time.Time // when the next measurement is due
}

// plan returns the plan for a call that begins now. sentinelsWork reports whether the Sentinels would confirm a
// reply at present.
func (s *secondReplica) plan(now time.Time, sentinelsWork func() bool) plan {
	s.mu.Lock()
	defer s.mu.Unlock()
	isSlow := s.slowRuns >= slowInARow
	switch {
	case now.Before(s.next) && (s.isMissing || isSlow && sentinelsWork()):
		return skipSecond
	case now.Before(s.next):
		return waitForSecond
	case s.isMissing || isSlow:
		s.next = now.Add(skipSecondFor)
	default:
		s.next = now.Add(measureEvery)
	}
	return measureSecond
}

// measured records a measurement. lag is how much later than the first replica the second has answered, and
// sentinels is how long the Sentinels take to answer.
func (s *secondReplica) measured(now time.Time, lag, sentinels time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lag <= sentinels+slowMargin {
		s.slowRuns, s.next = 0, now.Add(measureEvery)
		return
	}
	s.slowRuns, s.next = s.slowRuns+1, now
	if s.slowRuns >= slowInARow {
		s.next = now.Add(skipSecondFor)
	}
}

// answered records that the second replica has acknowledged a call.
func (s *secondReplica) answered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isMissing = false
}

// missed records that a call has waited in vain for the second replica.
func (s *secondReplica) missed(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isMissing, s.next = true, now.Add(skipSecondFor)
}

// sentinelsFailed records that the Sentinels have not confirmed a reply. Calls then wait for a slow second replica
// again, because a slow confirmation is better than none.
func (s *secondReplica) sentinelsFailed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.slowRuns = 0
}
