package breaker

import (
	"cmp"
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/blame"
)

// A pull worker that calls this node for the first time may be old: the node has restarted, or the
// worker has left another node. It is no newcomer then. So the nodes share the first poll of each
// worker in Redis, and a worker joins the newcomers only once its age is known.

const renewAgeAfter = time.Minute // well within breakerstore.FirstPollKept

// hasKnownAge reports that bornAt holds for the whole cluster. The caller holds mu.
func (t *taker) hasKnownAge() bool { return t.worker == "" || !t.ageSharedAt.IsZero() }

// awaitsAge reports that a job may wait for the age of its worker. Only one job does.
func (t *taker) awaitsAge() bool { return !t.hasKnownAge() && !t.ageHasFailed }

// ageIsDue reports that the age is unknown, or must be kept from expiring.
func (t *taker) ageIsDue() bool {
	return !t.hasKnownAge() || t.worker != "" && t.seenAt.Sub(t.ageSharedAt) >= renewAgeAfter
}

// shareAges exchanges the ages of some workers with Redis.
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
