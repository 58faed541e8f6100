package breaker

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/blame"
)

// A pull worker that calls this node for the first time may be old: the node has restarted, or the
// worker has left another node. It is no newcomer then. So the nodes share the first poll of each
// worker in Redis, and a worker joins the newcomers only once its age is known.

const renewAgeAfter = time.Minute // well within store.FirstPollKept

// hasKnownAge reports that bornAt holds for the whole cluster. The caller holds mu.
func (t *taker) hasKnownAge() bool { return t.worker == "" || !t.ageSharedAt.IsZero() }

// shareAges learns the ages of new workers, and keeps those of the others from expiring.
func (s *Set) shareAges(ctx context.Context) error {
	due := s.dueAges()
	if len(due) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	stored, err := s.env.Store.ShareFirstPolls(ctx, due)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for worker := range due {
		if t := s.takers[worker]; t != nil {
			t.ageSharedAt = time.Now()
			if at, found := stored[worker]; found {
				t.bornAt = at
			}
		}
	}
	return nil
}

func (s *Set) dueAges() map[string]blame.Millis {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := map[string]blame.Millis{}
	for worker, t := range s.takers {
		if worker != "" && (!t.hasKnownAge() || t.seenAt.Sub(t.ageSharedAt) >= renewAgeAfter) {
			due[worker] = t.bornAt
		}
	}
	return due
}
