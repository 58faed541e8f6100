package node

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	// longestWait bounds a wait for wake tokens, and so the delay by a lost token.
	longestWait = time.Second
	// replyWait bounds the wait for pending replies before the wait for tokens, which cannot be
	// interrupted.
	replyWait = 250 * time.Millisecond
)

// watchQueues waits for the wake tokens of all queues while slots are free. It passes a
// token on to the fetcher of the queue. Tokens may get lost, so once a second it also asks how
// many jobs wait. A node of one queue needs no watcher: its fetcher leaves a long poll.
func (s *session) watchQueues(ctx context.Context, w *loopWatchdog) {
	if len(s.fetchers) <= 1 {
		return
	}
	var looked time.Time
	pool, failures := s.node.pool, 0
	for turn := 0; ctx.Err() == nil; turn++ {
		w.begin() // the waits below are short, so they count as work
		if time.Since(looked) >= longestWait {
			looked = time.Now()
			s.lookForBacklog(ctx)
		}
		// A queue that is empty after these replies is part of the next wait for tokens. Otherwise
		// its next job could wait for a second.
		pool.waitWhile(ctx, replyWait, func() bool { return s.mayClaim() && pool.fetchPending() })
		var queues []string
		if s.mayClaim() {
			queues = pool.watchable(turn)
		}
		if len(queues) == 0 {
			select {
			case <-ctx.Done():
			case <-pool.freed:
			case <-time.After(longestWait - time.Since(looked)):
			}
			continue
		}
		queue, err := s.wake.Store().WaitForJobs(ctx, queues, longestWait)
		pool.resetWatch()
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			s.node.redis.failed("wait for jobs", err)
			looked = time.Time{} // jobs may have come without a token
			sleep(ctx, backoff(min(failures, 3)))
			failures++
			continue
		}
		if queue != "" {
			s.wakeFetcher(queue)
		}
		failures = 0
		s.node.redis.answered("wait for jobs")
	}
}

// lookForBacklog asks by one call which queues have jobs, and wakes their fetchers. It
// leaves out those that fail or rest, which ask again by themselves. A queue that cannot be
// counted is woken too: its fetcher will report what is wrong.
func (s *session) lookForBacklog(ctx context.Context) {
	if !s.mayClaim() {
		return
	}
	sizes, err := s.node.redis.data.Store().Backlogs(ctx, s.node.cfg.queueNames()) // in the order of s.fetchers
	if err != nil {
		s.node.redis.failed("look for a backlog", err)
		return
	}
	s.node.redis.answered("look for a backlog")
	now := time.Now()
	for i, f := range s.fetchers {
		if sizes[i] != 0 && !f.failing.Load() && !f.isResting(now) {
			s.node.pool.setBacklog(f.slots, true)
			notify(f.slots.notify)
		}
	}
}

// wakeFetcher has a queue's fetcher send a request.
func (s *session) wakeFetcher(queue string) {
	for _, f := range s.fetchers {
		if f.queue == queue {
			f.woken.Store(true)
			if !f.failing.Load() {
				s.node.pool.setBacklog(f.slots, true)
			}
			notify(f.jobs.changed)
		}
	}
}

// waitWhile waits as long as the condition holds, at most so long. It checks the condition again
// when a slot is free or a request was answered.
func (p *pool) waitWhile(ctx context.Context, limit time.Duration, condition func() bool) {
	timer := time.NewTimer(limit)
	defer timer.Stop()
	for condition() {
		select {
		case <-ctx.Done():
			return
		case <-p.freed:
		case <-timer.C:
			return
		}
	}
}

// setBacklog notes whether jobs wait in a queue.
func (p *pool) setBacklog(s *queueSlots, hasBacklog bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.waitingKinds = nil
	if s.hasBacklog == hasBacklog {
		return
	}
	p.join(s)
	p.setBacklogLocked(s, hasBacklog)
	if !hasBacklog {
		p.offer() // others may use its share
	}
}

// available returns how many slots a queue could get now, and whether it has jobs for them.
// If it has none and its wake token is not watched, unwatched counts the queues in that state.
func (p *pool) available(s *queueSlots) (room int, hasBacklog bool, unwatched int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.shut() {
		room = max(p.room(s, p.demand()), 0)
	}
	if s.unwatched && !s.hasBacklog {
		for _, other := range p.queues {
			if other.unwatched && !other.hasBacklog {
				unwatched++
			}
		}
	}
	return room, p.wants(s), unwatched
}

// fetching reports that a request for jobs is in flight.
func (p *pool) fetching() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.ContainsFunc(p.queues, func(s *queueSlots) bool { return s.inFlight > 0 })
}

// fetchPending reports that a request for jobs is in flight or about to be sent. Its reply
// decides which queues are watched.
func (p *pool) fetchPending() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.demand()
	return slices.ContainsFunc(p.queues, func(s *queueSlots) bool {
		return s.inFlight > 0 || p.wants(s) && !p.shut() && p.room(s, d) > 0
	})
}

// watchable lists the queues whose wake tokens this node waits for; turn rotates them. First
// come those without known jobs that could get a slot, or that are at their own limit, since
// they may be below it when a job comes. Then come those with known jobs and a free slot,
// which are being asked already. The others stay unwatched until resetWatch: their tokens are
// for other nodes.
func (p *pool) watchable(turn int) []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shut() || p.used >= p.size {
		return nil
	}
	var idle, busy []string
	d := p.demand()
	for i := range p.queues {
		s := p.queues[(i+turn)%len(p.queues)]
		hasRoom := p.room(s, d) > 0
		switch {
		case !s.hasBacklog && (hasRoom || s.used >= s.limit()):
			idle = append(idle, s.queue)
		case s.hasBacklog && hasRoom && p.mayHaveJobs(s):
			busy = append(busy, s.queue)
		default:
			s.unwatched, p.anyUnwatched = true, true
		}
	}
	if len(idle) == 0 {
		p.resetWatchLocked()
		return nil
	}
	return append(idle, busy...)
}

// resetWatch is called after each wait for wake tokens.
func (p *pool) resetWatch() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.resetWatchLocked()
}

func (p *pool) resetWatchLocked() {
	p.anyUnwatched = false
	for _, s := range p.queues {
		s.unwatched = false
	}
}

// waiter is a client for one blocking call at a time, or on a cluster one for each queue. Such
// a call ends early only if its connection is closed.
type waiter struct {
	*queue.Client
	client redis.UniversalClient
	calls  sync.WaitGroup
	mu     sync.Mutex // held while calls grows; guards the rest
	conns  []net.Conn
	closed bool
}

func (r *redisConns) waiter() (*waiter, error) {
	w := &waiter{}
	var err error
	pool := 1
	if r.isCluster() {
		pool += store.MaxBlocking
	}
	if w.client, w.Client, err = r.connect(pool, callTimeout); err != nil {
		return nil, err
	}
	w.client.AddHook(hook{call: r.guard.call})
	w.client.AddHook(hook{call: w.call, dialed: w.dialed})
	return w, nil
}

// close ends the blocking call and refuses further ones. It closes the client only after
// that: go-redis prints a warning if a connection is closed while its reply arrives.
func (w *waiter) close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.interrupt()
	w.calls.Wait()
	_ = w.client.Close()
}

// interrupt ends the blocking call. The next call makes a new connection.
func (w *waiter) interrupt() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, conn := range w.conns {
		_ = conn.Close()
	}
	w.conns = nil
}

func (w *waiter) dialed(conn net.Conn) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conns = append(w.conns[max(len(w.conns)-4*store.MaxBlocking, 0):], conn) // the oldest ones are long closed
	if w.closed {                                                              // close may have missed this connection
		_ = conn.Close()
	}
}

func (w *waiter) call(_ context.Context, _ redis.Cmder, next func() error) error {
	w.mu.Lock()
	closed := w.closed
	if !closed {
		w.calls.Add(1)
	}
	w.mu.Unlock()
	if closed {
		return redis.ErrClosed
	}
	defer w.calls.Done()
	return next()
}
