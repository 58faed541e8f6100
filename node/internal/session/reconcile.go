package session

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// Redis and the node each have a record of which jobs the session holds, and the two can come apart. If the reply
// to a claim is lost, Redis counts a job as active that the node never got, and that job would never run. If Redis
// loses its last writes in a failover, the node runs a job that Redis may give to another node.
//
// Reconciling repairs both cases. The fetcher reads the session's claims from Redis, hands back the jobs that do
// not run here, and cancels the handlers whose claims are gone. It does so after a failed request, after a new
// connection, before the session ends, and from time to time as a precaution.

// checkReconnected requests a comparison of claims if a new connection to Redis has been made since the last
// heartbeat, because Redis may have come back without its last writes. If the pool has only grown, the cost is one
// needless comparison.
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

// reconcileLoop schedules the routine comparisons. Every 10 s, it has each busy queue check that its running jobs
// are still claimed. It also picks one queue in rotation, which compares all claims if it is idle. Once a minute,
// the busy queues compare all claims too, and Env.Restore writes again what Redis may have lost.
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

// waitAndRestore waits for d, and returns false if ctx ends first. If Redis loses data meanwhile, it at once
// restores what every node keeps there. That includes the registry of queues, without which the sweeper would
// ignore the queues for up to a minute.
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

// reconcileIfDue compares claims with Redis if that was requested. The caller has just applied the reply to r, and
// no request is in flight. A request that has failed may still reach Redis and claim jobs. So after a failure, the
// comparison waits for the reply to a request that was sent after that failure.
func (f *fetcher) reconcileIfDue(ctx context.Context, r *request) {
	switch {
	case f.mustReconcile && (!r.barrier || r.failures != f.failures):
	case f.session.Phase() != PhaseGone && (f.mustReconcile || f.reconcileDue.Load()):
		f.reconcile(ctx)
	case f.checkDue.Swap(false):
		f.checkRunning(ctx)
	}
}

// reconcile compares the claims that Redis has for this session with the jobs that run. It hands back each claimed
// job that does not run here, and cancels each handler whose claim is gone.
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

// claimed identifies a claim. The token alone is not enough, because a Redis that has lost its last writes may give
// the same token out for another job.
type claimed struct{ id, token string }

func claimOf(c *jobrun.Claim) claimed { return claimed{c.ID, c.Token()} }

// checkRunning asks Redis only whether the running jobs are still claimed.
func (f *fetcher) checkRunning(ctx context.Context) {
	var attempts []*attempt
	var claims []*jobrun.Claim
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

// abandon cancels an attempt whose claim is gone. The result of a handler is still sent, so that Redis refuses it
// and the metrics count it as stale.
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

// isGoodbye reports whether the next request can be the session's last request to the queue. That requires that all
// jobs have been handed back, and that a final comparison of claims has found no further job. During a stop, it
// also starts those two steps.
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
