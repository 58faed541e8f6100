package breaker

import (
	"cmp"
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/blame"
)

// Pull workers that start after a crash share one streak (one count of failures since the last completed job),
// because they may be the crashed program under a new name. They are called newcomers (see newcomers.go). To
// recognize a newcomer, a node must know when the worker started, which this file calls the worker's age.
//
// The worker's first call to this node does not tell that: this node may have restarted, or the worker may have
// come over from another node. So the nodes store the time of each worker's first poll in Redis, and a worker joins
// the newcomers only after this node has read that time.

const renewAgeAfter = time.Minute // much shorter than breakerstore.FirstPollKept

// hasKnownAge reports whether bornAt is the taker's first appearance in the whole cluster, and not only on this
// node. The caller holds mu.
func (t *taker) hasKnownAge() bool { return t.worker == "" || !t.ageSharedAt.IsZero() }

// awaitsAge reports whether a job may wait until the age of its worker has been read from Redis. After a failed
// read, further jobs do not wait.
func (t *taker) awaitsAge() bool { return !t.hasKnownAge() && !t.ageHasFailed }

// ageIsDue reports whether the age of a worker must be read from Redis, or must be written again so that it does
// not expire there.
func (t *taker) ageIsDue() bool {
	return !t.hasKnownAge() || t.worker != "" && t.seenAt.Sub(t.ageSharedAt) >= renewAgeAfter
}

// shareAges sends the first polls of the workers that isDue selects to Redis, and adopts the times that Redis
// returns.
func (s *Set) shareAges(ctx context.Context, isDue func(*taker) bool) error {
	due := map[string]blame.Millis{}
	s.mu.Lock()
	for worker, t := range s.takers {
		if isDue(t) {
			due[worker] = t.bornAt
		}
	}
	s.mu.Unlock()
	if len(due) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	stored, err := s.store.ShareFirstPolls(ctx, due)
	s.mu.Lock()
	defer s.mu.Unlock()
	for worker := range due {
		t := s.takers[worker]
		if t == nil {
			continue
		}
		if t.ageHasFailed = err != nil; err == nil {
			t.ageSharedAt, t.bornAt = time.Now(), cmp.Or(stored[worker], t.bornAt)
		}
	}
	return err
}
