package flows

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// This file measures for how long the sweeper has been unable to advance a flow because its calls to queues
// fail. Survey reports that time as the lag of flows. The file also contains tidy, the loop for periodic work.
//
// Example: a queue rejects every enqueue of a flow for 2 minutes. Each pass (pass.go) saves the record and plans
// the next pass before it tries the enqueue, so no pass is overdue, and the flow would seem healthy. The Runner
// therefore remembers the first and the last failure, and stores the 2 minutes between them in Redis.

const (
	// tidyEvery is the pause between two rounds of tidy.
	tidyEvery = 5 * time.Second
	// forgetSetback is how long a flow's failures are remembered after the last one. It is longer than a scan (the
	// periodic check of all unfinished jobs) of the largest flow takes. The scan repeats a failed call, so a
	// lasting fault fails again within this time.
	forgetSetback = 5 * time.Minute
)

// setbacks tracks the running flows whose calls to queues fail. The key "due" does not show that these flows
// lag, because a pass saves the time of the next pass before it changes the queues.
type setbacks struct {
	mu    sync.Mutex
	byUID map[string]setback
}

// setback describes the failed calls of one flow.
type setback struct {
	first, last time.Time // the times of the first and the latest failure
	inThisScan  bool      // a call has failed since the end of the flow's last scan
}

// note records whether a call of a pass has failed. It forgets a flow that has ended, or that has recovered. A
// flow has recovered only after a whole scan without a failure, because a single pass may succeed merely by not
// calling the faulty queue.
func (s *setbacks) note(p *pass, now time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b, known := s.byUID[p.UID]
	if p.failure != nil {
		if !known {
			b.first = now
		}
		b.last = now
		b.inThisScan = true
		known = true
	}
	if p.scans && !p.scanGoesOn { // this pass has ended a scan
		known = b.inThisScan
		b.inThisScan = false
	}
	if known && p.State == Running {
		s.byUID[p.UID] = b
	} else {
		delete(s.byUID, p.UID)
	}
}

// has reports whether the calls of a flow have failed, and the flow has not recovered since.
func (s *setbacks) has(uid string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, known := s.byUID[uid]
	return known
}

// longest returns the longest time between the first and the latest failure of any flow. It first forgets the
// flows that have had no failure for forgetSetback.
func (s *setbacks) longest(now time.Time) (lag time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.byUID, func(_ string, b setback) bool { return now.Sub(b.last) > forgetSetback })
	for _, b := range s.byUID {
		lag = max(lag, b.last.Sub(b.first))
	}
	return lag
}

// storeLag writes the result of longest to Redis, so that Survey can report it from any process. It writes
// nothing while there is no lag, and the key then expires within 10 s. The write also works on a full Redis.
func (r *Runner) storeLag(ctx context.Context) error {
	lag := r.setbacks.longest(time.Now())
	if lag == 0 {
		return nil
	}
	return store.WrapError("store the lag of flows", r.store.Force(ctx, func(pipe store.Pipe) {
		pipe.Set(ctx, r.store.Keys.Flow("", "lag"), lag.Milliseconds(), 2*tidyEvery)
	}))
}

// tidy does the work that belongs to no single pass, every 5 s until ctx ends. It stores the lag, deletes the
// queues' copies of recorded results, and cleans the list of the completed flows that have an outdated step
// (rerun.go).
func (r *Runner) tidy(ctx context.Context) {
	for sleep(ctx, tidyEvery, nil) {
		for _, work := range []func(context.Context) error{r.storeLag, r.dropCopies, r.tidyOutdated} {
			if err := work(ctx); err != nil {
				r.report(err)
			}
		}
	}
}
