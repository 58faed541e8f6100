package session

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/fleet"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/sweeper"
)

// This file has the life of one session. newSession builds its parts. Session.run registers the session in Redis
// with a first heartbeat, and starts the fetchers, the background loops and the sweeper. It then waits for one of
// two ends. If the node stops, the session drains and says goodbye. If other nodes have declared the session dead,
// it cancels its handlers and returns at once, so that the Runner can begin a new session.

// Phase is the stage of a session's life. A session only moves on to later phases.
type Phase int32

// The phases in their order.
const (
	PhaseLive     Phase = iota
	PhaseDraining       // no new jobs; handlers may finish
	PhaseHandBack       // handlers are cancelled, and their jobs returned to the queues
	PhaseGone           // the session was lost: Redis refuses its results
)

// Session is one registration of a node in Redis, and owns the jobs that the node claims under it. It lasts until
// the node stops, or until other nodes declare it dead.
type Session struct {
	shared
	id    string
	born  time.Time
	store *jobrun.Session
	log   zerolog.Logger

	fetchers       []*fetcher // one for each queue of the node's own handlers
	pulls          pulls
	fleet          *fleet.View
	loops          []*loop
	workers        workers
	handlersCtx    context.Context // ends when all handlers are cancelled
	endHandlers    context.CancelCauseFunc
	phase          atomic.Int32
	starting       atomic.Int32 // fetchers that may be starting a job that is not yet listed as running
	leaseUncertain atomic.Bool  // other nodes may have marked this session dead: it claims nothing
	leaseByQueue   atomic.Bool  // the same on a Redis Cluster, where it keeps working: see checkQueueLeases
	awaitsLimits   atomic.Bool  // it claims nothing until its declared limits are written
	stopBegan      atomic.Pointer[time.Time]
	lost           chan struct{}
	loseOnce       sync.Once

	watch       *sweeper.Watch
	lease       leaseTracker
	rtt         rttTracker
	connections atomic.Int64           // conns.Set.Dials at the last heartbeat
	holder      atomic.Pointer[string] // session that holds the sweeper lock
	lock        *lock.Lock
	sweeper     *sweeper.Sweeper

	redisLostData chan struct{} // signals that Redis has lost what every node keeps there
	resumed       chan struct{} // signals that the node claims again after a drain, or has new handlers
	onLockFree    func()        // called when a heartbeat shows that nobody holds the lock

	wake, poke *conns.Waiter // for the blocking calls of the fetchers and the watcher, and of the sweeper
}

func newSession(common shared, id string) (_ *Session, err error) {
	env := common.env
	s := &Session{
		shared: common, id: id, born: time.Now(), log: env.Log.With().Str("session", id).Logger(),
		pulls: pulls{open: make(chan struct{}), changed: make(chan struct{}, 1), noting: make(chan struct{}, 1)},
		fleet: fleet.NewView(id), watch: sweeper.NewWatch(),
		lost: make(chan struct{}), redisLostData: make(chan struct{}, 1), resumed: make(chan struct{}, 1),
	}
	if env.Redis.Waited.Swap(false) {
		s.pulls.outage.Store(1) // an outage has just ended
	}
	s.awaitsLimits.Store(len(env.Declared().Limits) > 0)
	s.watch.Every(env.Heartbeat)
	s.handlersCtx, s.endHandlers = context.WithCancelCause(context.Background())
	if s.store, err = jobrun.NewSession(store.Of(env.Redis.Data), id); err != nil {
		return nil, err
	}
	if s.wake, err = env.Redis.NewWaiter(); err != nil {
		return nil, err
	}
	if s.poke, err = env.Redis.NewWaiter(); err != nil {
		return nil, err
	}
	for _, q := range env.Pool.Queues() {
		s.fetchers = append(s.fetchers, s.newFetcher(q))
	}
	s.loops = s.newLoops()
	return s, s.prepareSweeper()
}

// prepareSweeper creates the lock for which all sessions compete, and the sweeper that works while this session
// holds that lock.
func (s *Session) prepareSweeper() (err error) {
	env := s.env
	s.lock, err = lock.New(env.Redis.ControlClient, lock.Options{
		Key: store.Of(env.Redis.Control).SweeperKey(), Session: s.id, Log: env.Log,
		Alive: func() bool { return s.sweeper.Alive() && env.Redis.CheckFormat() == nil && !s.isDeaf() },
		Held:  func() bool { return s.lockHolder() != "" },
	})
	if err != nil {
		return err
	}
	s.onLockFree = s.lock.Nudge
	witness := env.Witness
	if witness == nil {
		witness = env.Peers.Witness(s.id, s.watch)
	}
	s.sweeper, err = sweeper.New(sweeper.Options{
		Space: env.Redis.Data, Flows: env.Redis.Flows, Poke: s.poke.Client, Lock: s.lock, Session: s.id, Watch: s.watch,
		Witness: witness, Silence: env.Silence, Lease: env.Lease, Held: s.lockHolder, TakeOver: s.takeOver, Log: env.Log,
	})
	return err
}

// Phase returns the current phase of the session.
func (s *Session) Phase() Phase { return Phase(s.phase.Load()) }

// enter moves the session to phase p, unless it is in a later phase already. In any case it wakes all fetchers.
func (s *Session) enter(p Phase) {
	s.pulls.mu.Lock()
	defer s.pulls.mu.Unlock()
	s.phase.Store(int32(max(p, s.Phase())))
	s.pulls.board.SetClosed(s.Draining())
	waits.Notify(s.pulls.changed)
	for _, f := range s.allFetchers() {
		waits.Notify(f.jobs.changed)
	}
}

// cancelAll cancels the contexts of all handlers, including handlers that are starting at this moment.
func (s *Session) cancelAll(cause error) {
	s.endHandlers(cause)
	for _, f := range s.allFetchers() {
		f.jobs.attempts.cancel(cause)
	}
}

// hasOneQueue reports whether the node's own handlers serve exactly one queue.
func (s *Session) hasOneQueue() bool { return len(s.fetchers) == 1 }

// endPoll interrupts the long poll, which only a node with one queue uses. If the poll has just claimed a job,
// reconcile hands that job back.
func (s *Session) endPoll() {
	if s.hasOneQueue() {
		s.wake.Interrupt()
	}
}

// mayClaim reports whether the session may take new jobs.
func (s *Session) mayClaim() bool {
	return !s.Draining() && !s.leaseUncertain.Load() && !s.awaitsLimits.Load()
}

// lose ends a session that other nodes have marked dead: it cancels the handlers, and Redis
// will refuse their results. It returns at once.
func (s *Session) lose(why string) {
	s.loseOnce.Do(func() {
		s.log.Warn().Str("why", why).Msg("session lost: its jobs run elsewhere; a new session follows")
		s.enter(PhaseGone)
		s.cancelAll(queue.ErrSessionLost)
		close(s.lost)
	})
}

// lockHolder returns the session that holds the sweeper lock, as the last heartbeat said, or
// "".
func (s *Session) lockHolder() string {
	if p := s.holder.Load(); p != nil {
		return *p
	}
	return ""
}

// active counts the running attempts, including the jobs that are leased to pull workers.
func (s *Session) active() (n int) {
	for _, f := range s.allFetchers() {
		n += f.jobs.attempts.len()
	}
	return n
}

// restingQueues counts the queues that had jobs and gave none a short time ago.
func (s *Session) restingQueues(now time.Time) (n int) {
	for _, f := range s.fetchers {
		if f.isResting(now) {
			n++
		}
	}
	return n
}

// run registers the session, and works until ctx ends and the node has drained. If the session is lost, run returns
// nil at once. The fetchers whose handlers still run are then added to leftovers, and end at the latest when life
// ends.
func (s *Session) run(ctx, life context.Context, isFirst bool, leftovers *sync.WaitGroup) error {
	defer s.wake.Close()
	defer s.poke.Close()
	switch err := s.register(ctx, isFirst); {
	case errors.Is(err, jobdata.ErrGone): // the reply to its first heartbeat came too late
		s.lose("marked dead before it had joined")
		return nil
	case err != nil:
		return err
	}
	s.log.Info().Int("workers", s.env.Pool.Workers()).Msg("node joined the cluster")
	hard, stopHard := context.WithCancel(life)
	if s.hasOneQueue() { // the fetcher sends one ordinary request, and then uses long polls
		s.env.Pool.SetBacklog(s.fetchers[0].slots, true)
	}
	var fetching sync.WaitGroup
	for _, f := range s.fetchers {
		fetching.Go(func() { f.run(hard) })
	}
	loops, stopLoops := context.WithCancel(hard)
	var looping sync.WaitGroup
	s.startLoops(loops, &looping)
	s.acceptPolls(loops, hard, &looping, &fetching)
	sweeping, stopSweeper := context.WithCancel(hard)
	swept := make(chan struct{})
	go func() {
		defer close(swept)
		if err := s.sweeper.Run(sweeping); err != nil {
			s.log.Error().Err(err).Msg("sweeper ended")
		}
	}()
	endSweeper := func() { stopSweeper(); s.poke.Close(); <-swept }
	end := func() { endSweeper(); stopLoops(); s.wake.Close(); looping.Wait() }
	select {
	case <-s.lost:
		end()
		leftovers.Go(func() { fetching.Wait(); stopHard() })
		return nil
	case <-ctx.Done():
	}
	err := s.drain(&fetching, endSweeper, stopHard)
	end()
	s.sendGoodbye()
	s.cancelAll(queue.ErrShutdown)
	stopHard()
	fetching.Wait()
	return err
}

// startLoops starts the session's background work, which lasts until ctx ends.
func (s *Session) startLoops(ctx context.Context, running *sync.WaitGroup) {
	for _, l := range s.loops {
		running.Go(func() { l.start(ctx, l.name == s.env.Stuck) })
	}
	running.Go(func() { s.env.Metrics.SendActivity(ctx, store.Of(s.env.Redis.Data), &s.log) })
	running.Go(func() { s.env.Breakers.Run(ctx) })
	running.Go(func() { s.countLoop(ctx) })
	running.Go(func() { s.markMasters(ctx) })
	running.Go(func() { s.failoverLoop(ctx) })
	running.Go(func() { s.reportLoop(ctx) })
	running.Go(func() { s.expediteOwn(ctx) })
	running.Go(func() { s.limitsLoop(ctx) })
}

// register sends heartbeats until Redis accepts the first one. It gives up after a permanent error only in the
// node's first session, so that a node that is already running keeps trying.
func (s *Session) register(ctx context.Context, isFirst bool) error {
	s.env.Peers.AnnounceSession(s.id, s.env.Describe().HTTP)
	counted := false // a heartbeat without a reply may have registered the session
	for try := 0; ; try++ {
		err := s.sendHeartbeat()
		if err == nil || errors.Is(err, jobdata.ErrGone) || conns.IsPermanent(err) && isFirst {
			return err
		}
		counted = counted || queue.IsUnknown(err)
		s.env.Redis.Failed("heartbeat", err)
		if !waits.Sleep(ctx, waits.Backoff(try)) {
			if counted {
				s.sendGoodbye()
			}
			return waits.ErrStopped
		}
	}
}

// callLimit returns the timeout of one request of a fetcher.
func (s *Session) callLimit() time.Duration {
	if s.Phase() == PhaseHandBack {
		return handBackCall
	}
	return conns.CallTimeout
}

// info returns the JSON description of this session, which heartbeats publish for other nodes and for operators.
func (s *Session) info() []byte {
	i := s.env.Describe()
	i.Session, i.Active, i.Draining, i.Passing = s.id, s.ActiveJobs(), s.Draining(), s.fleet.Passing(time.Now())
	i.Pulled, i.Leased = s.pulled()
	i.PullWorkers, i.Overrunning = s.pullWorkers(), s.overrunning()
	b, _ := json.Marshal(i) // plain fields: cannot fail
	return b
}
