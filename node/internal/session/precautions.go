package session

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/fleet"
	"github.com/kelpiehq/kelpie/node/internal/pacing"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// An idle node sends some requests only as a precaution. For example, a wake token (the entry in Redis that wakes
// an idle node for a new job) can get lost, so the node also asks once a second whether jobs are waiting. With many
// nodes and queues, such requests would keep Redis busy. So more than three nodes take turns at them, as package
// fleet describes. This file keeps the session's count of those nodes up to date, and makes the check for waiting
// jobs when it is this node's turn.

// countLoop keeps the session's count of the other nodes up to date until ctx ends. In a small cluster it does not
// call Redis.
func (s *Session) countLoop(ctx context.Context) {
	for waits.Sleep(ctx, time.Second) {
		pulled, _ := s.pulled()
		call, cancel := context.WithTimeout(ctx, conns.CallTimeout)
		shrunk := s.fleet.Update(call, s.env.Redis.Nodes, s.sessionCount(), pulled)
		cancel()
		for _, f := range s.allFetchers() {
			if shrunk[f.queue] && f.answeredAt.Load() > 0 { // its long pauses rely on nodes that are gone
				f.sendSoon()
			}
		}
	}
}

// share returns this node's turns at the precautions of the queue. The turns for different queues fall at different
// times, because otherwise the node would need a connection for each queue.
func (f *fetcher) share() fleet.Share { return f.fleet.Of(f.queue).Shifted(f.queue) }

// sendSoon makes the fetcher send a request, even if no slot is free. If jobs can start, Redis then pushes a wake
// token, which wakes an idle node.
func (f *fetcher) sendSoon() {
	f.woken.Store(true)
	waits.Notify(f.jobs.changed)
}

// passingPause returns the pause after a request that found only jobs of kinds which it had to skip. alone is the
// pause that a single node would make.
//
// A wake token cannot announce a suitable job here, because the skipped jobs keep a token in Redis all the time. So
// the node must repeat the request. It takes turns only with nodes that repeat the same request, because only they
// would take the same jobs.
func (f *fetcher) passingPause(r *request, alone time.Duration) time.Duration {
	if f.session.sessionCount() <= fleet.Few {
		return alone
	}
	var kinds []string
	if r.offer == nil {
		kinds = f.handlers.Kinds()
	}
	for kind, most := range r.exchange.Kinds {
		if most == 0 {
			kinds = append(kinds, "not "+kind)
		} else if r.offer != nil {
			kinds = append(kinds, kind)
		}
	}
	return f.fleet.Pass(time.Now(), f.queue, kinds, pacing.KindLimitPause, alone)
}

// lookIfDue asks in one call which queues have waiting jobs, and wakes their fetchers. It does so at most once a
// second, and only for the queues in which it is this node's turn. It also wakes the fetcher of a queue that cannot
// be counted, so that the fetcher reports what is wrong.
func (w *watcher) lookIfDue(ctx context.Context) {
	now, last := time.Now(), w.looked
	if now.Sub(last) < longestWait {
		return
	}
	w.looked = now
	var fetchers []*fetcher
	var names []string
	for i, f := range w.session.allFetchers() {
		share, p := w.fleet.Of(f.queue), f.puller.Load()
		needs := w.session.mayClaim() && (i < w.own || p.isIdle())
		// The other nodes rely on this node's turn, even if this node is full or drained.
		owes := share.IsShared() && w.session.Phase() == PhaseLive
		if (needs || owes && !w.pollsItself(f)) && (w.lookFailed || share.HasTurn(last, now, longestWait)) {
			fetchers, names = append(fetchers, f), append(names, f.queue)
		}
	}
	if len(names) == 0 {
		return
	}
	sizes, err := store.Of(w.redis.Data).Backlogs(ctx, names)
	w.lookFailed = err != nil
	if err != nil && w.own > 0 {
		w.redis.Failed("look for a backlog", err)
		return
	}
	w.redis.Answered("look for a backlog")
	for i, f := range fetchers {
		if (err != nil || sizes[i] != 0) && !f.failing.Load() { // a failing fetcher retries by itself
			w.foundBacklog(f, now)
		}
	}
}

// pollsItself reports whether a fetcher calls Redis each second anyway, either with its long poll or because its
// jobs run.
func (w *watcher) pollsItself(f *fetcher) bool {
	return w.own == 0 && f.hasHandlers() && w.session.mayClaim()
}

// foundBacklog tells the pull workers and handlers of a queue that jobs are waiting. It leaves a resting fetcher
// alone (see isResting), because that fetcher asks again by itself.
func (w *watcher) foundBacklog(f *fetcher, now time.Time) {
	if p := f.puller.Load(); p.isIdle() {
		p.wake()
	}
	if f.isResting(now) {
		return
	}
	if w.own > 0 && f.hasHandlers() && w.session.mayClaim() {
		w.pool.SetBacklog(f.slots, true)
		waits.Notify(f.slots.Offered)
	}
	if f.share().IsShared() && now.Sub(w.born)-time.Duration(f.answeredAt.Load()) > longestWait {
		f.sendSoon()
	}
}
