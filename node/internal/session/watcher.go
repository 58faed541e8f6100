package session

import (
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/fleet"
	"github.com/kelpiehq/kelpie/node/internal/slots"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

const (
	// longestWait is the time between two looks for a backlog, and so the delay by a lost token. It
	// also bounds a wait for wake tokens. Many nodes share both: see package fleet.
	longestWait = time.Second
	// replyWait bounds the wait for pending replies before the wait for tokens. pullReplyWait does
	// so for the requests of pull workers, and while these wait for a job.
	replyWait     = 250 * time.Millisecond
	pullReplyWait = 10 * time.Millisecond
	// quickToken is the longest wait after which further tokens are likely. Taking them all costs a
	// command for each queue. One of many nodes gets a token too seldom for that.
	quickToken = 50 * time.Millisecond
)

// watcher waits for the wake tokens of all queues that have free slots or open polls. It passes a
// token on to the fetcher of the queue. Tokens may get lost, so it also asks how many jobs wait.
// The handlers of a node with one queue do not need it: their fetcher leaves a long poll.
type watcher struct {
	session *Session // only for its methods
	pool    *slots.Pool
	redis   *conns.Set
	store   *jobrun.Session
	wake    *conns.Waiter
	rtt     *rttTracker
	fleet   *fleet.View
	pulls   *pulls
	born    time.Time // of the session

	own      int           // so many of the first fetchers need it for their handlers
	freed    chan struct{} // that of the pool, or nil if own is 0
	looked   time.Time     // for a backlog
	failures int           // of waits in a row
	isBusy   bool          // the last wait got a token within quickToken

	lookFailed bool // the next look does not wait for a turn
}

// tokenWait is one wait for wake tokens.
type tokenWait struct {
	own    []string            // the queues that it watches for handlers
	queues []string            // these, and those for pull workers
	has    map[string]struct{} // queues as a set; nil until it is needed

	woken *puller // of the queue whose token it took
	err   error
}

// watchQueues runs the watcher until ctx ends.
func (s *Session) watchQueues(ctx context.Context, watchdog *loopWatchdog) {
	w := &watcher{session: s, pool: s.env.Pool, redis: s.env.Redis, store: s.store, wake: s.wake, rtt: &s.rtt, fleet: s.fleet, pulls: &s.pulls, born: s.born}
	if len(s.fetchers) > 1 {
		w.own, w.freed = len(s.fetchers), w.pool.Freed
	}
	for turn := 0; ctx.Err() == nil; turn++ {
		watchdog.begin() // the waits below are short, so they count as work
		w.lookIfDue(ctx)
		w.awaitReplies(ctx)
		wait := &tokenWait{own: w.forHandlers(turn)}
		wait.queues = wait.own
		w.addPulled(wait, turn)
		if len(wait.queues) == 0 {
			w.awaitChange(ctx, w.freed, nil)
			continue
		}
		w.awaitToken(ctx, wait)
		w.pool.ResetWatch()
		if ctx.Err() == nil {
			w.afterWait(ctx, wait)
		}
	}
}

// awaitReplies waits for the pending requests of handlers. A queue that is empty after them is part
// of the next wait for tokens. Otherwise its next job could wait for a second.
func (w *watcher) awaitReplies(ctx context.Context) {
	if w.own == 0 || w.takesAll() {
		return
	}
	began := time.Now()
	w.pool.WaitWhile(ctx, replyWait, func() bool {
		return w.session.mayClaim() && w.pool.FetchPending() && (time.Since(began) < pullReplyWait || len(w.idlePullers()) == 0)
	})
}

// takesAll reports that the watcher takes the tokens of all queues in one call, and waits for no
// reply. Where Redis is far, one token for each request would be too few.
func (w *watcher) takesAll() bool { return w.rtt.isRemote() && !w.redis.IsCluster() }

// forHandlers returns the queues to watch for the node's own handlers.
func (w *watcher) forHandlers(turn int) []string {
	if w.own == 0 || !w.session.mayClaim() {
		return nil
	}
	return w.pool.Watchable(turn, w.takesAll())
}

func (w *watcher) idlePullers() (idle []*puller) {
	for _, f := range w.session.allFetchers() {
		if p := f.puller.Load(); p.isIdle() && w.session.mayClaim() {
			idle = append(idle, p)
		}
	}
	return idle
}

// unwatchedPulled returns the queues in which pull workers wait for a job, and which a wait lacks.
func (w *watcher) unwatchedPulled(wait *tokenWait) (queues []string) {
	for _, p := range w.idlePullers() {
		if len(wait.has) < len(wait.queues) {
			wait.has = map[string]struct{}{}
			for _, name := range wait.queues {
				wait.has[name] = struct{}{}
			}
		}
		if _, has := wait.has[p.queue]; !has {
			queues = append(queues, p.queue)
		}
	}
	return queues
}

// addPulled adds the queues of pull workers to a wait. Redis takes the first token that it finds, so
// turn rotates the queues.
func (w *watcher) addPulled(wait *tokenWait, turn int) {
	if pulled := w.unwatchedPulled(wait); len(pulled) > 0 {
		all := slices.Concat(wait.own, pulled)
		wait.queues = slices.Concat(all[turn%len(all):], all[:turn%len(all)])
	}
}

// awaitChange waits until the queues to watch may have changed, or the next look is due. It returns
// false if done was closed or ctx has ended.
func (w *watcher) awaitChange(ctx context.Context, freed, done <-chan struct{}) bool {
	select {
	case <-ctx.Done():
		return false
	case <-done:
		return false
	case <-freed:
	case <-w.pulls.changed:
	case <-time.After(longestWait - time.Since(w.looked)):
	}
	return true
}

// awaitToken carries out a wait. It ends the wait early if pull workers need a further queue, or if
// handlers need one and it has none of theirs.
func (w *watcher) awaitToken(ctx context.Context, wait *tokenWait) {
	call, cancel := context.WithCancel(ctx)
	defer cancel()
	done, length := make(chan struct{}), w.lengthOf(wait)
	go func() {
		defer close(done)
		w.takeTokens(call, wait, length)
	}()
	freed := w.freed
	if len(wait.own) > 0 {
		freed = nil
	}
	for isEnding := false; w.awaitChange(ctx, freed, done); w.lookIfDue(ctx) {
		if !isEnding && (len(w.unwatchedPulled(wait)) > 0 || freed != nil && len(w.forHandlers(0)) > 0) {
			isEnding = true
			w.endWait(ctx, cancel)
		}
	}
	<-done // the session closes the connection when ctx ends
}

// takeTokens makes the call of a wait, and wakes the fetchers. A node that is not busy waits for one
// token only, which needs one command.
func (w *watcher) takeTokens(ctx context.Context, wait *tokenWait, length time.Duration) {
	var names []string
	var err error
	began := time.Now()
	if w.takesAll() && w.isBusy && len(wait.queues) > 1 {
		names, err = w.store.WaitForAllJobs(sentinel.Unconfirmed(ctx), w.wake.Store(), wait.queues, min(length, longestWait))
	} else if name, failure := w.store.WaitForJobs(ctx, w.wake.Store(), wait.queues, length); name != "" {
		names = []string{name}
	} else {
		err = failure
	}
	for _, name := range names {
		wait.woken = w.wakeFetcher(name, wait)
	}
	w.isBusy = len(names) > 0 && time.Since(began) < quickToken
	if len(names) == 0 && ctx.Err() == nil {
		wait.err = err
	}
}

// lengthOf returns how long a wait may last. It is short if it leaves out queues of handlers, since
// their fetchers poll meanwhile.
func (w *watcher) lengthOf(wait *tokenWait) time.Duration {
	if w.failures > 0 || len(wait.own) > 0 && len(wait.own) < w.own {
		return longestWait
	}
	return w.fleet.Smallest(wait.queues).Period(longestWait).Truncate(time.Second)
}

// endWait ends the present wait. If that fails, the looks find the jobs until the wait is over.
func (w *watcher) endWait(ctx context.Context, cancelWait func()) {
	if w.redis.IsCluster() {
		cancelWait()
		return
	}
	_ = w.store.EndWait(sentinel.Unconfirmed(ctx))
}

// afterWait pauses after a failure. After a token for pull workers it waits for their request, so
// that the next wait can have this queue again.
func (w *watcher) afterWait(ctx context.Context, wait *tokenWait) {
	if wait.err != nil {
		if len(wait.own) > 0 {
			w.redis.Failed("wait for jobs", wait.err)
		}
		for _, p := range w.idlePullers() { // their fetchers find out what is wrong
			p.wake()
		}
		w.looked = time.Time{} // jobs may have come without a token
		waits.Sleep(ctx, waits.Backoff(min(w.failures, 3)))
		w.failures++
		return
	}
	w.failures = 0
	w.redis.Answered("wait for jobs")
	if wait.woken != nil && !w.takesAll() {
		waits.While(ctx, w.pulls.changed, pullReplyWait, func() bool { return wait.woken.polls.Asking(time.Now()) })
	}
}

// wakeFetcher has a queue's fetcher send a request, which passes the token on. It returns the
// puller of the queue, or nil.
func (w *watcher) wakeFetcher(queue string, wait *tokenWait) *puller {
	for _, f := range w.session.allFetchers() {
		if f.queue != queue {
			continue
		}
		p := f.puller.Load()
		f.woken.Store(true)
		if !f.failing.Load() && f.hasHandlers() && (p == nil || slices.Contains(wait.own, queue)) {
			w.pool.SetBacklog(f.slots, true)
		}
		if p != nil {
			p.polls.Wake()
		}
		waits.Notify(f.jobs.changed)
		return p
	}
	return nil
}
