package session

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/fleet"
	"github.com/kelpiehq/kelpie/node/internal/pacing"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// countLoop keeps the session's view of the fleet up to date until ctx ends. A small cluster makes
// no call for it.
func (s *Session) countLoop(ctx context.Context) {
	for waits.Sleep(ctx, time.Second) {
		pulled, _ := s.pulled()
		call, cancel := context.WithTimeout(ctx, conns.CallTimeout)
		shrunk := s.fleet.Update(call, s.env.Redis.Nodes, s.sessionCount(), pulled)
		cancel()
		for _, f := range s.allFetchers() {
			if shrunk[f.queue] && f.answeredAt.Load() > 0 { // its timers count on nodes that are gone
				f.sendSoon()
			}
		}
	}
}

// share returns this node's part in the precautions of the queue. The turns of different queues
// come at different times, or the node would need a connection for each.
func (f *fetcher) share() fleet.Share { return f.fleet.Of(f.queue).Shifted(f.queue) }

// sendSoon has the fetcher send a request, also without a free slot. If jobs can start, Redis then
// pushes the wake token.
func (f *fetcher) sendSoon() {
	f.woken.Store(true)
	waits.Notify(f.jobs.changed)
}

// passingPause returns the pause after a request that has found only kinds which it may not take.
// alone is the pause of a single node. No token helps here, since these jobs keep it in Redis. So
// the node takes turns only with those that repeat the same request, and would take the same jobs.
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

// lookIfDue asks by one call which queues have jobs, and wakes their fetchers. It does so once a
// second, for the queues in which this node has its turn. A queue that cannot be counted is woken
// too: its fetcher will report what is wrong.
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
		owes := share.IsShared() && w.session.Phase() == PhaseLive // the others count on it, also if it is full or drained
		if (needs || owes && !w.pollsItself(f)) && (w.lookFailed || share.HasTurn(last, now, longestWait)) {
			fetchers, names = append(fetchers, f), append(names, f.queue)
		}
	}
	if len(names) == 0 {
		return
	}
	sizes, err := w.redis.Data.Store().Backlogs(ctx, names)
	w.lookFailed = err != nil
	if err != nil && w.own > 0 {
		w.redis.Failed("look for a backlog", err)
		return
	}
	w.redis.Answered("look for a backlog")
	for i, f := range fetchers {
		if (err != nil || sizes[i] != 0) && !f.failing.Load() { // one that fails asks again by itself
			w.foundBacklog(f, now)
		}
	}
}

// pollsItself reports that a fetcher calls Redis each second: by its long poll, or for its running jobs.
func (w *watcher) pollsItself(f *fetcher) bool {
	return w.own == 0 && f.hasHandlers() && w.session.mayClaim()
}

// foundBacklog wakes the takers of a queue. Handlers that rest ask again by themselves.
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
