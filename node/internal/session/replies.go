package session

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/slots"
	"github.com/kelpiehq/kelpie/queue"
)

// This is the second half of the fetcher's loop: what happens when a request has ended. After a reply, the fetcher
// counts the results that Redis has accepted, cancels the jobs that users have cancelled, starts the claimed jobs,
// and frees the slots that stayed empty.
//
// After a failure, the node may not know whether Redis has executed the request. The fetcher then sends the same
// results again, and claims nothing until reconcile.go has looked for jobs that were in the lost reply.

// applyReply handles a request that has ended, with a reply or with an error.
func (f *fetcher) applyReply(ctx context.Context, r *request) {
	if r.isPoll {
		f.polling = false
	} else {
		f.inFlight--
	}
	if r.offer == nil {
		f.ahead.asked -= r.exchange.Ahead
	}
	if r.err != nil {
		f.applyFailure(r)
		return
	}
	reply := r.reply
	f.noteReply(r, time.Now())
	f.recordResults(r.exchange.Settle, reply.Verdicts, reply.At)
	switch {
	case r.exchange.Bye, reply.Gone && f.goodbyeUnknown:
		f.goodbyeSent.Store(true)
		return
	case reply.Gone:
		f.session.lose("the queue says that this session is gone")
	}
	f.dropStopped(reply)
	for _, id := range reply.Cancel {
		if f.jobs.attempts.cancelJob(id, queue.ErrCancelled) {
			f.log.Info().Str("job", id).Msg("cancelled, its handler is told to end")
		}
	}
	// If a second request is due, send it first, so that it travels while the handlers start.
	if r.portion == 0 && f.schedule.NextPipelined(time.Now(), f.state()) <= 0 {
		next := f.buildRequest()
		next.pipelined = true // even if the state has just changed: a reconcile before startJobs would release these jobs
		f.send(ctx, next)
	}
	f.startJobs(r)
	if f.inFlight == 0 && !f.polling {
		f.reconcileIfDue(ctx, r)
	}
	switch n := len(reply.Claims); {
	case n > 1, n > 0 && !r.isPoll && f.jobs.pending() > 0: // the result of a single job does not wait
		f.jobs.coalesce()
	case n == 1: // let its handler start before the next poll
		runtime.Gosched()
	}
}

// noteReply updates the timing, health and metrics of the queue after a successful request.
func (f *fetcher) noteReply(r *request, now time.Time) {
	reply := r.reply
	if !r.isPoll {
		f.jobs.times.Called(r.took)
	}
	f.schedule.Succeeded(now, r.isPoll, f.share(), reply)
	f.answeredAt.Store(int64(now.Sub(f.born)))
	f.failing.Store(false)
	f.redis.Answered("exchange in queue " + f.queue)
	if len(r.exchange.Settle)+len(reply.Claims)+f.jobs.attempts.len() > 0 {
		f.used.Store(true)
	}
	f.served.Store(f.served.Load() || len(reply.Claims) > 0)
	f.metrics.Exchanged(len(r.exchange.Settle), len(reply.Claims))
	f.losses.Exchanged(len(r.exchange.Settle) + len(reply.Claims))
	if r.offer == nil && f.hasHandlers() {
		waits := reply.Backlog > 0 && !reply.Paused && !f.othersTakeAll(reply.Passed) && !r.leavesJobs(f.node)
		f.stalls.record(f.queue, waits && !f.session.Draining(), len(reply.Claims), now)
	}
}

// startJobs starts the claimed jobs, or hands them to pull workers. It frees the reserved slots that were not
// filled, and plans the next request.
func (f *fetcher) startJobs(r *request) {
	if r.exchange.Want > 0 && f.breakers.InUse() {
		f.breakers.Asked(f.queue, r.takers(), r.exchange, r.reply)
	}
	if r.offer != nil {
		r.offer.Rest = func(alone time.Duration) time.Duration { return f.passingPause(r, alone) }
		f.puller.Load().deliver(r.offer, r.reply)
		return
	}
	reply, now := r.reply, time.Now()
	f.lastBatch = len(r.reply.Claims)
	claims := f.keepAhead(r, now)
	if !f.session.hasOneQueue() {
		f.pool.SetTakesTurns(f.slots, f.fillsShortBatches(r, now))
	}
	f.pool.CommitSuspects(r.exchange.Suspects, claims)
	kinds := make([]string, len(claims))
	for i, c := range claims {
		kinds[i] = c.Kind
	}
	f.jobs.foreign.backlog = reply.Backlog
	f.jobs.foreign.notePassed(reply.Passed)
	f.pool.Starting(len(claims))
	if unstarted := f.startClaims(claims, now, reply.At); len(unstarted) > 0 {
		f.returnAhead() // prefetched jobs must not overtake the unstarted ones
		f.returnUnstarted(unstarted)
	}
	f.restsUntil.Store(0)
	if f.schedule.Replied(now, r.exchange.Want > 0, reply, func() int { return f.session.restingQueues(now) }) {
		if len(reply.Passed) > 0 && !jobrun.MoreToRead(reply) {
			f.schedule.AskAgainAt = now.Add(f.passingPause(r, f.schedule.AskAgainAt.Sub(now)))
		}
		f.restsUntil.Store(int64(f.schedule.AskAgainAt.Sub(f.born)))
	}
	gaveNone := r.exchange.Want > 0 && len(reply.Claims) == 0
	if gaveNone && jobrun.OutOfSight(reply) {
		f.jobs.foreign.gaveUpAt = now
	}
	hasBacklog := f.hasHandlers() && reply.Backlog > 0 && !reply.Paused && (!gaveNone || len(reply.Passed) > 0)
	f.pool.Commit(f.slots, r.reservation, kinds, hasBacklog && !f.leavesRest(r), r.waitingKinds(kinds))
}

// smallestBatch is the backlog from which it pays to give a queue a turn at most of the slots. Queues with fewer
// jobs finish sooner side by side.
const smallestBatch = 16

// fillsShortBatches reports whether the queue should take turns with other queues at whole batches: see turns.go in
// package slots. That requires short jobs, and nothing that would leave a batch half empty. If Redis is far away,
// the node prefetches instead.
func (f *fetcher) fillsShortBatches(r *request, now time.Time) bool {
	reply := r.reply
	isHeldBack := reply.Limited || reply.Paused || len(reply.Passed) > 0 || len(reply.Claims) < r.exchange.Want
	if isHeldBack || f.rtt.isRemote() || !f.jobs.times.AreBriefBesideCalls() || reply.Backlog < min(f.slots.Limit(), smallestBatch) {
		return false
	}
	return !f.jobs.attempts.beganBefore(now.Add(-slots.StuckTurn)) // the mean covers only handlers that have ended
}

// startClaims starts jobs that have slots. It returns the jobs that must be handed back.
func (f *fetcher) startClaims(claims []*jobrun.Claim, now, at time.Time) (unstarted []*jobrun.Claim) {
	f.session.addStarting(1)
	defer f.session.addStarting(-1)
	for _, c := range claims {
		if f.jobs.start(c, now, at) {
			unstarted = append(unstarted, c)
		}
	}
	return unstarted
}

// returnUnstarted hands jobs back in their order, and frees their slots.
func (f *fetcher) returnUnstarted(claims []*jobrun.Claim) {
	for _, c := range slices.Backward(claims) { // backwards, because each returned job goes to the front of the queue
		f.jobs.add(jobrun.Unstarted(c))
		f.jobs.releaseSlot(c)
	}
}

// isResting reports whether the fetcher pauses because the queue has jobs but has just given none, for example
// because it is at its limit.
func (f *fetcher) isResting(now time.Time) bool {
	return now.Sub(f.born) < time.Duration(f.restsUntil.Load())
}

// recordResults counts and logs what became of each result that was sent.
func (f *fetcher) recordResults(batch []*jobrun.Result, verdicts []store.Ack, at time.Time) {
	for i, s := range batch {
		c, again := s.Claim(), len(f.resent) > 0 && f.resent[s]
		if again {
			delete(f.resent, s)
		}
		if again && verdicts[i] == store.AckStale {
			f.log.Info().Str("job", c.ID).Int64("fence", c.Fence).Stringer("outcome", s.Verb).
				Msg("sent again after an answer was lost: it had counted then, or another attempt has the job")
			continue
		}
		f.jobs.metersOf(c).Settled(s, verdicts[i], at)
		logResult(&f.log, s, verdicts[i])
	}
}

// applyFailure handles a failed request. It keeps the results for the next request, and sets the pause before that
// request.
func (f *fetcher) applyFailure(r *request) {
	f.returnAhead()
	if r.offer != nil {
		r.offer.Fail(r.err)
		r.exchange.Suspects = jobrun.Room{} // the room for suspects came from the offer, not from the pool
	}
	switch now := time.Now(); {
	case r.isPoll && f.session.Draining(): // this node has ended the poll
		f.takeBack(r)
		return
	case errors.Is(r.err, jobdata.ErrOvertaken):
		f.log.Debug().Msg("a later request was faster, so Redis ignored this one; its content is sent again")
		f.jobs.putBack(r.exchange.Settle)
		f.pool.Commit(f.slots, r.reservation, nil, r.reservation.Slots > 0, nil)
		f.pool.CommitSuspects(r.exchange.Suspects, nil)
		return
	case r.isPoll:
		f.schedule.PollFailed(now)
		fallthrough
	default:
		f.schedule.RequestFailed(now)
	}
	f.takeBack(r)
	f.failing.Store(true)
	f.redis.Failed("exchange in queue "+f.queue, r.err)
}

// takeBack keeps the results of a failed request, so that they are sent again. The next request claims nothing, and
// reconcile then finds any jobs that the failed request has claimed.
func (f *fetcher) takeBack(r *request) {
	unknown := queue.IsUnknown(r.err) || errors.Is(r.err, jobdata.ErrStale)
	for _, result := range r.exchange.Settle {
		if unknown {
			result.Again()
			f.resent[result] = true
		}
	}
	f.jobs.putBack(r.exchange.Settle)
	f.failures++
	f.mustReconcile = true // also after a definite failure: the connection may have broken
	f.replyLost = f.replyLost || unknown && r.exchange.Want+r.exchange.Ahead > 0
	f.goodbyeUnknown = f.goodbyeUnknown || r.exchange.Bye && unknown
	if f.unreleased = append(f.unreleased, r.reservation); !unknown || !f.pool.Paused() {
		f.releaseReservations() // other queues need not wait for the slots of a failing queue
	}
	f.pool.CommitSuspects(r.exchange.Suspects, nil)
}

// releaseReservations frees the slots that failed requests had reserved. A node that an operator has drained keeps
// counting those slots as active, until reconcile has shown that no lost reply contained a job.
func (f *fetcher) releaseReservations() {
	for _, r := range f.unreleased {
		f.pool.Commit(f.slots, r, nil, false, nil)
	}
	f.unreleased = nil
}
