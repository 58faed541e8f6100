package flows

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
)

const (
	// tidyEvery is how often the sweeper deletes copies of results and stores the lag.
	tidyEvery = 5 * time.Second
	// forgetSetback is longer than a scan of the largest flow, which repeats a failed call.
	forgetSetback = 5 * time.Minute
)

// setbacks has the running flows whose calls to queues fail. Their passes are on time, since a
// save comes before the calls. So the key due does not show that they lag.
type setbacks struct {
	mu    sync.Mutex
	byUID map[string]setback
}

type setback struct {
	first, last time.Time // failures
	inThisScan  bool
}

// note records how a pass has ended. A flow has recovered after a whole scan without a failure.
func (s *setbacks) note(p *pass, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, known := s.byUID[p.UID]
	if p.failure != nil {
		if !known {
			b.first = now
		}
		b.last, b.inThisScan, known = now, true, true
	}
	if p.scans && !p.scanGoesOn {
		known, b.inThisScan = b.inThisScan, false
	}
	if known && p.State == Running {
		s.byUID[p.UID] = b
	} else {
		delete(s.byUID, p.UID)
	}
}

// longest returns the longest time for which the calls of a flow have failed.
func (s *setbacks) longest(now time.Time) (lag time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byUID, func(_ string, b setback) bool { return now.Sub(b.last) > forgetSetback })
	for _, b := range s.byUID {
		lag = max(lag, b.last.Sub(b.first))
	}
	return lag
}

// storeLag tells Survey how long calls have failed. The key expires soon after that has ended.
func (r *Runner) storeLag(ctx context.Context) error {
	lag := r.setbacks.longest(time.Now())
	if lag == 0 {
		return nil
	}
	return store.WrapError("store the lag of flows", r.store.Force(ctx, func(pipe redis.Pipeliner) {
		pipe.Set(ctx, r.store.Keys.Flow("", "lag"), lag.Milliseconds(), 2*tidyEvery)
	}))
}

// tidy does the work that belongs to no pass, until ctx ends.
func (r *Runner) tidy(ctx context.Context) {
	sleepers := watch{Runner: r}
	for sleep(ctx, tidyEvery, nil) {
		for _, work := range []func(context.Context) error{r.storeLag, r.dropCopies, sleepers.step, r.tidyOutdated} {
			if err := work(ctx); err != nil {
				r.report(err)
			}
		}
	}
}
