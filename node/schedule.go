package node

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/fleet"
)

const (
	keepInTouch  = time.Second            // between two requests while jobs run: a reply names cancelled jobs
	dueMargin    = 110 * time.Millisecond // after a due time: a request promotes jobs that are 100 ms late
	firstPause   = 50 * time.Millisecond  // after a failed request; it doubles
	longestPause = time.Second

	// How soon a queue is asked again that had jobs and gave none. All but the first pause
	// are multiplied by the number of such queues, so that an idle node makes few calls.
	shrunkPause    = 10 * time.Millisecond  // Redis put jobs aside or passed over them, and the next one may be free
	kindLimitPause = 100 * time.Millisecond // limits of kinds held its jobs back
	emptyPause     = time.Second            // it is paused or at its limit
	unwatchedPause = 20 * time.Millisecond  // it had no jobs, and nobody waits for its wake token now

	// An idle node sends completions at most so often, and jobs that end in between share a
	// request. If the node dies meanwhile, they run again.
	resultGap = 10 * time.Millisecond

	maxInFlight  = 2                      // requests of a queue, apart from a long poll
	pipelineFrom = 50                     // slots of a queue for two requests in flight
	pipelineGap  = 200 * time.Microsecond // between the two, so that they arrive in order
)

// noRequest is longer than a fetcher waits.
const noRequest = time.Hour

// schedule says when a fetcher sends its next request. It reads no clock.
type schedule struct {
	sent        time.Time // the last request
	answered    time.Time // the last one that succeeded
	retryAt     time.Time // no request before, after a failure
	pollRetryAt time.Time // no long poll before; polls have a connection that may fail alone
	askAgainAt  time.Time // for a queue that had jobs and gave none
	dueAt       time.Time // when the next delayed job can be promoted; zero if there is none
	againAt     time.Time // a grouped queue needs a request then, also without free slots; zero if it does not

	share   fleet.Share // of this node in the precautions of the queue, at the last reply
	portion int         // of a burst that the next request takes

	keepsUp bool // the last reply had no backlog, and the queue has no limit

	failures, pollFailures, reconcileFailures int // in a row
	backlog                                   int // as the last reply said
}

func newSchedule() schedule { return schedule{backlog: math.MaxInt} }

// fetchState is what the schedule has to know of the fetcher, its session and the pool.
type fetchState struct {
	phase     phase
	mayClaim  bool
	remote    bool // Redis is so far away that two requests in flight pay
	oneQueue  bool // the node has no other queue
	inFlight  int  // requests, apart from a long poll
	polling   bool
	results   int  // to be sent
	urgent    bool // one of them must be sent at once
	running   int  // handlers
	woken     bool // a wake token of the queue was taken
	mustCheck bool // claims are to be compared with Redis, which needs a quiet connection
	limit     int  // slots that the queue may have

	// available asks the pool for free slots and known jobs of the queue, and for how many
	// queues nobody watches.
	available func() (room int, hasBacklog bool, unwatched int)
}

// pipelined reports whether two requests may be in flight. That pays where a round trip
// takes as long as the work of a request.
func (st fetchState) pipelined() bool {
	return st.limit >= pipelineFrom && st.mayClaim && st.remote && !st.mustCheck
}

// nextAttempt returns how long to wait before the next request; 0 is now.
func (s *schedule) nextAttempt(now time.Time, st fetchState) time.Duration {
	if wait := s.retryAt.Sub(now); wait > 0 {
		return wait
	}
	if st.inFlight > 0 {
		return s.nextPipelined(now, st)
	}
	switch {
	case st.results > 0 && !s.resultsMayWait(st):
		return 0
	case st.phase == phaseGone, st.polling && (st.mustCheck || st.phase == phaseHandBack): // the reply to the poll comes first
		return noRequest
	case st.phase == phaseHandBack, st.woken, st.mustCheck:
		return 0
	}
	wait := noRequest
	if st.results > 0 {
		wait = s.sent.Add(resultGap).Sub(now)
	}
	if st.running > 0 {
		wait = min(wait, s.answered.Add(keepInTouch).Sub(now))
	}
	if !s.againAt.IsZero() {
		wait = min(wait, s.againAt.Sub(now))
	}
	room, hasBacklog, unwatched := st.available()
	switch {
	case room == 0 || !st.mayClaim:
		return wait
	case hasBacklog:
		return 0
	case !s.askAgainAt.IsZero():
		wait = min(wait, s.askAgainAt.Sub(now))
	case unwatched > 0:
		wait = min(wait, s.answered.Add(time.Duration(unwatched)*unwatchedPause).Sub(now))
	}
	if !s.dueAt.IsZero() {
		wait = min(wait, s.dueAt.Sub(now))
	}
	return wait
}

// resultsMayWait reports that no job waits for the results. Their jobs stay active in Redis
// meanwhile, so there must be slots to spare for the jobs that long polls bring.
func (s *schedule) resultsMayWait(st fetchState) bool {
	return s.keepsUp && st.oneQueue && st.mayClaim && !st.urgent && !st.mustCheck && st.results+st.running <= st.limit/2
}

// nextPipelined returns how long to wait before a request that does not wait for the reply
// to the last one. It needs a quarter of the slots' worth of work: with small batches Redis
// would have more to do for the same jobs.
func (s *schedule) nextPipelined(now time.Time, st fetchState) time.Duration {
	if st.inFlight == maxInFlight || !st.pipelined() {
		return noRequest
	}
	if enough := st.limit / 4; st.results < enough {
		if room, hasBacklog, _ := st.available(); room < enough || !hasBacklog {
			return noRequest
		}
	}
	return max(s.sent.Add(pipelineGap).Sub(now), 0)
}

// nextPoll returns how long to wait before a long poll.
func (s *schedule) nextPoll(now time.Time, st fetchState) time.Duration {
	if st.polling || st.inFlight > 0 || !st.oneQueue || !st.mayClaim {
		return noRequest
	}
	return max(s.retryAt.Sub(now), s.pollRetryAt.Sub(now), 0)
}

// succeeded notes a reply.
func (s *schedule) succeeded(now time.Time, poll bool) {
	s.answered, s.failures = now, 0
	if poll {
		s.pollFailures = 0
	}
}

// callAgain plans the request that a grouped queue asks for. Replies can arrive out of order, so
// the earliest time counts until a request is sent.
func (s *schedule) callAgain(now time.Time, r *store.FetchReply) {
	within := r.Again
	if store.IsStandby(r) {
		within = s.share.Pause(now, within, within)
	}
	if at := now.Add(within); within > 0 && (s.againAt.IsZero() || at.Before(s.againAt)) {
		s.againAt = at
	}
}

// requestFailed plans the next try.
func (s *schedule) requestFailed(now time.Time) {
	s.retryAt = now.Add(pauseAfter(s.failures))
	s.failures++
}

// pollFailed plans the next long poll.
func (s *schedule) pollFailed(now time.Time) {
	s.pollRetryAt = now.Add(pauseAfter(s.pollFailures))
	s.pollFailures++
}

// reconcileFailed plans the next request, after which the fetcher reconciles again.
func (s *schedule) reconcileFailed(now time.Time) {
	s.retryAt = now.Add(pauseAfter(s.reconcileFailures))
	s.reconcileFailures++
}

// pauseAfter is how long nothing is sent after some failures in a row.
func pauseAfter(failures int) time.Duration {
	pause := min(firstPause<<min(failures, 8), longestPause)
	return pause/2 + rand.N(pause/2)
}

// replied plans by a reply when to ask again. It reports whether the queue rests: it had
// jobs and gave none, so only time or a wake token helps. resting counts the other queues
// in that state.
func (s *schedule) replied(now time.Time, asked bool, r *store.FetchReply, resting func() int) (rests bool) {
	gaveNone := asked && len(r.Claims) == 0 && r.Backlog > 0
	takenByOthers := r.Limited && s.share.IsShared() // the next free place comes with a wake token
	shrunk := r.Backlog < s.backlog && !r.Paused && !takenByOthers
	watchesDue := r.Next >= 0 && (s.dueAt.After(now) || s.share.IsDrawn() || slices.ContainsFunc(r.Claims, wasDelayed))
	s.planPortion(r)
	s.backlog, s.dueAt, s.askAgainAt = r.Backlog, time.Time{}, time.Time{}
	s.keepsUp = r.Backlog == 0 && !r.Limited
	if watchesDue {
		s.dueAt = now.Add(r.Next + dueMargin)
	}
	switch {
	case store.MoreToRead(r):
		s.askAgainAt = now.Add(shrunkPause)
		return true
	case len(r.Passed) > 0:
		s.askAgainAt = now.Add(time.Duration(1+resting()) * kindLimitPause)
		return true
	case gaveNone && shrunk:
		s.askAgainAt = now.Add(shrunkPause)
		return false
	case !gaveNone:
		return false
	}
	s.askAgainAt = now.Add(s.share.Pause(now, emptyPause, time.Duration(1+resting())*emptyPause))
	return true
}

// wasDelayed reports that a job had a due time. Its node watches the next one, so some node always does.
func wasDelayed(c *store.Claim) bool { return c.Attempt > 1 || c.DueAt.After(c.EnqueuedAt) }

// planPortion sets the node's part of the backlog. It doubles while jobs are left, since the other
// nodes may be full.
func (s *schedule) planPortion(r *store.FetchReply) {
	if r.Backlog == 0 {
		s.portion = len(r.Claims)
		return
	}
	s.portion = max(s.portion, 2*len(r.Claims), r.Backlog/max(s.share.Nodes, 1))
}
