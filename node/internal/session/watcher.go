package session

import (
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/fleet"
	"github.com/kelpiehq/kelpie/node/internal/slots"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// An idle node must learn at once that a job has arrived, without asking each queue again and again. When a job can
// start, Redis pushes a wake token to a list of its queue. The watcher blocks on the lists of all queues that have
// free slots or waiting pull workers. When it gets a token, it wakes the fetcher of that queue.
//
// A token can get lost, so the watcher also asks once a second how many jobs wait. This is called a look (see
// precautions.go). The handlers of a node with only one queue need no watcher, because their fetcher uses a long
// poll.

const (
	// longestWait is the time between two looks for waiting jobs, and so the delay that a lost token causes. It is
	// also the length of one wait for tokens. In a large cluster both times are longer, because the nodes take
	// turns: see package fleet.
	longestWait = time.Second
	// replyWait limits how long the watcher waits for the replies to pending requests, before it waits for tokens.
	// pullReplyWait is the limit for the requests of pull workers, and for all requests while pull workers wait for
	// a job.
	replyWait     = 250 * time.Millisecond
	pullReplyWait = 10 * time.Millisecond
	// quickToken says when a node is busy. If a token arrives within this time, further tokens are likely, so the
	// next wait may take the tokens of all queues. That costs a command for each queue, which does not pay if
	// tokens are rare, as for one node among many.
	quickToken = 50 * time.Millisecond
)

// watcher waits for the wake tokens of a session's queues, and wakes their fetchers.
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

	own      int           // how many of the first fetchers are watched for the node's handlers
	freed    chan struct{} // Pool.Freed, or nil if own is 0
	looked   time.Time     // the time of the last look for waiting jobs
	failures int           // failed waits in a row
	isBusy   bool          // the last wait got a token within quickToken

	lookFailed bool // the last look failed, so the next one does not wait for this node's turn
}

// tokenWait is one wait for wake tokens.
type tokenWait struct {
	own    []string            // the queues that it watches for handlers
	queues []string            // those queues, and the queues that it watches for pull workers
	has    map[string]struct{} // queues as a set; nil until it is needed

	woken *puller // the puller of the queue whose token it took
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

// awaitReplies waits for the replies to the pending requests of the node's own handlers. If a reply shows that a
// queue is empty, the next wait for tokens includes that queue. Otherwise its next job could be delayed by a
// second.
func (w *watcher) awaitReplies(ctx context.Context) {
	if w.own == 0 || w.takesAll() {
		return
	}
	began := time.Now()
	w.pool.WaitWhile(ctx, replyWait, func() bool {
		return w.session.mayClaim() && w.pool.FetchPending() && (time.Since(began) < pullReplyWait || len(w.idlePullers()) == 0)
	})
}

// takesAll reports whether the watcher may take the tokens of all queues in one call, without waiting for replies.
// It does so if Redis is far away, because one token for each round trip would be too slow.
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

// unwatchedPulled returns the queues in which pull workers wait for a job, and which wait does not include yet.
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

// addPulled adds the queues of pull workers to a wait. Redis takes the token of the first queue that has one, so
// turn rotates the list to treat all queues alike.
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

// awaitToken waits for a token. It ends the wait early if pull workers begin to wait in a further queue, or if the
// wait covers no queue of the node's own handlers and they now need one.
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

// takeTokens makes the blocking call of a wait, and wakes the fetchers whose tokens it gets. A node that is not
// busy waits for only one token, which needs only one command.
func (w *watcher) takeTokens(ctx context.Context, wait *tokenWait, length time.Duration) {
	var names []string
	var err error
	began := time.Now()
	if w.takesAll() && w.isBusy && len(wait.queues) > 1 {
		names, err = w.store.WaitForAllJobs(sentinel.Unconfirmed(ctx), store.Of(w.wake), wait.queues, min(length, longestWait))
	} else if name, failure := w.store.WaitForJobs(ctx, store.Of(w.wake), wait.queues, length); name != "" {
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

// lengthOf returns how long a wait may last. The wait is short after a failure. It is also short if it leaves out
// some queues of the node's own handlers, because their fetchers must ask repeatedly meanwhile.
func (w *watcher) lengthOf(wait *tokenWait) time.Duration {
	if w.failures > 0 || len(wait.own) > 0 && len(wait.own) < w.own {
		return longestWait
	}
	return w.fleet.Smallest(wait.queues).Period(longestWait).Truncate(time.Second)
}

// endWait ends the current wait early. If that fails, the looks find new jobs until the wait ends by itself.
func (w *watcher) endWait(ctx context.Context, cancelWait func()) {
	if w.redis.IsCluster() {
		cancelWait()
		return
	}
	_ = w.store.EndWait(sentinel.Unconfirmed(ctx))
}

// afterWait pauses if the wait has failed. If the wait has brought a token for pull workers, afterWait waits for
// the reply to their request, so that the next wait can include their queue again.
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

// wakeFetcher makes the fetcher of a queue send a request. If jobs are left after that request, Redis pushes a new
// token. It returns the puller of the queue, or nil.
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
