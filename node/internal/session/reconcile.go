package session

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// checkReconnected requests a comparison of claims if the pool for heartbeats has made a
// new connection: Redis may have come back without its last writes. Sometimes the pool only
// grew, which costs one comparison.
func (s *Session) checkReconnected() {
	now := s.env.Redis.Dials.Load()
	if before := s.connections.Swap(now); before != 0 && before != now {
		s.requestReconcile()
	}
}

// requestReconcile schedules a comparison of claims in every queue that gave this session
// jobs.
func (s *Session) requestReconcile() {
	for _, f := range s.allFetchers() {
		if f.served.Load() {
			f.reconcileDue.Store(true)
			waits.Notify(f.jobs.changed)
		}
	}
}

// reconcileLoop schedules comparisons of claims, in case the node or Redis lost data. Every 10
// s it checks the running jobs, and all claims of one idle queue. Once a minute it checks all
// claims of the busy queues, and calls restore.
func (s *Session) reconcileLoop(ctx context.Context, w *loopWatchdog) {
	for turn := 1; s.waitAndRestore(ctx, w, checkEvery); turn++ {
		minute := turn%int(reconcileEvery/checkEvery) == 0
		for i, f := range s.allFetchers() {
			switch idle := !f.used.Swap(false); {
			case idle && i == turn%len(s.allFetchers()), !idle && minute:
				f.reconcileDue.Store(true)
			case !idle && f.jobs.attempts.len() > 0:
				f.checkDue.Store(true)
			default:
				continue
			}
			waits.Notify(f.jobs.changed)
		}
		if minute {
			s.env.Restore(ctx)
		}
	}
}

// waitAndRestore waits; it returns false when ctx ended first. If Redis loses its data
// meanwhile, it restores what every node keeps there: without the registry nobody would
// sweep the queues for a minute.
func (s *Session) waitAndRestore(ctx context.Context, w *loopWatchdog, d time.Duration) bool {
	timeout := time.After(d)
	for {
		w.end()
		select {
		case <-timeout:
			w.begin()
			return true
		case <-s.redisLostData:
			w.begin()
			waits.Notify(s.env.CheckLimits)
			s.env.Restore(ctx)
		case <-ctx.Done():
			return false
		}
	}
}

// reconcileIfDue compares claims with Redis if that was requested. No request is in flight.
// One that failed may still arrive, unless r was sent after it.
func (f *fetcher) reconcileIfDue(ctx context.Context, r *request) {
	switch {
	case f.mustReconcile && (!r.barrier || r.failures != f.failures):
	case f.session.Phase() != PhaseGone && (f.mustReconcile || f.reconcileDue.Load()):
		f.reconcile(ctx)
	case f.checkDue.Swap(false):
		f.checkRunning(ctx)
	}
}

// reconcile compares the claims that Redis has for this session with what runs. A job that
// does not run here is handed back. A handler whose claim is gone is cancelled.
func (f *fetcher) reconcile(ctx context.Context) {
	call, cancel := context.WithTimeout(ctx, 2*f.session.callLimit())
	defer cancel()
	f.returnAhead()
	before := f.jobs.attempts.all() // a pull worker may settle its job during the call
	held, err := f.store.Held(call, f.queue)
	if err != nil {
		f.reconcileFailed(err)
		return
	}
	known := map[claimed]bool{}
	for _, a := range before {
		known[claimOf(a.claim)] = true
		if held[a.claim.ID] != a.claim.Token() && !a.decided.Load() {
			f.abandon(a)
		}
	}
	f.jobs.mu.Lock()
	for _, result := range f.jobs.results {
		known[claimOf(result.Claim())] = true
	}
	f.jobs.mu.Unlock()
	for id, token := range held {
		if _, left := f.pulls.left.Load(claimed{id, token}); left || known[claimed{id, token}] {
			continue
		}
		result, err := f.store.HandBack(call, f.queue, id, token)
		if err != nil {
			f.reconcileFailed(err)
			return
		}
		f.log.Info().Str("job", id).Msg("job was claimed but its reply was lost; returned to the queue")
		f.jobs.add(result)
	}
	f.mustReconcile, f.replyLost = false, false
	f.schedule.Reconciled()
	f.reconcileDue.Store(false)
	f.releaseReservations()
	f.redis.Answered("claims of queue " + f.queue)
}

// claimed names a claim. A token alone does not: a Redis that lost its last writes may give
// it out again for another job.
type claimed struct{ id, token string }

func claimOf(c *queue.Claim) claimed { return claimed{c.ID, c.Token()} }

// checkRunning asks Redis only whether the running jobs are still claimed.
func (f *fetcher) checkRunning(ctx context.Context) {
	var attempts []*attempt
	var claims []*queue.Claim
	for _, a := range f.jobs.attempts.all() {
		if !a.decided.Load() {
			attempts, claims = append(attempts, a), append(claims, a.claim)
		}
	}
	call, cancel := context.WithTimeout(ctx, conns.CallTimeout)
	defer cancel()
	held, err := f.store.Lookup(call, f.queue, claims)
	if err != nil {
		f.reconcileFailed(err)
		return
	}
	f.schedule.Reconciled()
	f.redis.Answered("claims of queue " + f.queue)
	for i, ok := range held {
		if !ok && !attempts[i].decided.Load() {
			f.abandon(attempts[i])
		}
	}
}

// abandon cancels a handler whose claim is gone. Its result is still sent: Redis refuses it,
// and it is counted.
func (f *fetcher) abandon(a *attempt) {
	if a.leased {
		a.cancel(errSettled)
	} else if a.cause() == nil {
		f.log.Warn().Str("job", a.claim.ID).Int64("fence", a.claim.Fence).Msg("job runs here but is no longer claimed by this session, handler cancelled")
		a.cancel(queue.ErrSessionLost)
	}
}

// reconcileFailed makes the next request claim nothing, and repeats the comparison after it.
func (f *fetcher) reconcileFailed(err error) {
	f.mustReconcile = true
	f.failing.Store(true)
	f.pool.SetBacklog(f.slots, false)
	f.schedule.ReconcileFailed(time.Now())
	f.redis.Failed("claims of queue "+f.queue, err)
}

// isGoodbye reports whether the next request may be the last one: everything was handed
// back, and a comparison of claims since then has found no other job.
func (f *fetcher) isGoodbye() bool {
	if f.session.Phase() != PhaseHandBack {
		return false
	}
	f.jobs.releaseAll()
	if !f.finalReconcile {
		f.finalReconcile = true
		f.reconcileDue.Store(true)
	}
	return !f.mustReconcile && !f.reconcileDue.Load() && f.jobs.pending() == 0
}
