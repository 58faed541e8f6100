package sentinel

import (
	"sync"
	"time"
)

const (
	skipSecondFor = 5 * time.Second        // then one call tries it again
	measureEvery  = 250 * time.Millisecond // while the second replica is quick
	slowInARow    = 5                      // measurements that make it slow

	// slowMargin is how much more than a question to the Sentinels the second replica may cost.
	slowMargin = 2 * time.Millisecond
)

// plan says how a call treats the second replica.
type plan int

const (
	waitForSecond plan = iota
	measureSecond      // wait for it, and measure how much later than the first it answers
	skipSecond         // ask the Sentinels unless it has answered too
)

// secondReplica chooses the quicker way to a confirmation: the answer of the second replica, or
// those of the Sentinels. Both are equally safe, so a wrong choice costs only time.
type secondReplica struct {
	mu        sync.Mutex
	isMissing bool      // it has not answered in time
	slowRuns  int       // measurements in a row in which the Sentinels would have been quicker
	next      time.Time // of the next measurement
}

// plan is for a call that begins now. sentinelsWork says that they would confirm a reply.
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

// measured notes how much later than the first replica it has answered, and how long the Sentinels take.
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

// answered notes that it has confirmed a call.
func (s *secondReplica) answered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isMissing = false
}

// missed notes that a call has waited for it in vain.
func (s *secondReplica) missed(now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isMissing, s.next = true, now.Add(skipSecondFor)
}

// sentinelsFailed notes that they have not confirmed a reply. A slow replica is better than that.
func (s *secondReplica) sentinelsFailed() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.slowRuns = 0
}
