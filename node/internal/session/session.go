package session

import (
	"context"
	"encoding/json"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/node/internal/conns"
	"github.com/kelpiehq/kelpie/node/internal/fleet"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/sweeper"
)

// Phase is how far a session has come.
type Phase int32

// The phases in their order.
const (
	PhaseLive     Phase = iota
	PhaseDraining       // no new jobs; handlers may finish
	PhaseHandBack       // handlers are cancelled, and their jobs returned to the queues
	PhaseGone           // the session was lost: Redis refuses its results
)

// Session is the time from a node's registration in Redis until it drains or loses its place
// there. A node begins a new session when other nodes have marked the last one dead.
type Session struct {
	shared
	id    string
	born  time.Time
	store *jobrun.Session
	log   zerolog.Logger

	fetchers       []*fetcher // of the node's own queues
	pulls          pulls
	fleet          *fleet.View
	loops          []*loop
	workers        workers
	handlersCtx    context.Context // once it has ended, so have the contexts of all handlers
	endHandlers    context.CancelCauseFunc
	phase          atomic.Int32
	starting       atomic.Int32 // fetchers that may have decided to start a job, and have not listed its attempt yet
	leaseUncertain atomic.Bool  // other nodes may have marked this session dead: it claims nothing
	leaseByQueue   atomic.Bool  // the same on a cluster, where it goes on: see checkQueueLeases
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

	redisLostData chan struct{} // one slot: Redis lost what every node keeps there
	resumed       chan struct{} // one slot: the node takes jobs again after a drain, or has new handlers
	onLockFree    func()        // called when a heartbeat shows that nobody holds the lock

	wake, poke *conns.Waiter // block on the tokens of the queues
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
		s.pulls.outage.Store(1) // it has just ended
	}
	s.awaitsLimits.Store(len(env.Declared().Limits) > 0)
	s.watch.Every(env.Heartbeat)
	s.handlersCtx, s.endHandlers = context.WithCancelCause(context.Background())
	if s.store, err = jobrun.NewSession(env.Redis.Data.Store(), id); err != nil {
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

// prepareSweeper makes the lock for which the session competes, and the sweeper that works under it.
func (s *Session) prepareSweeper() (err error) {
	env := s.env
	s.lock, err = lock.New(env.Redis.ControlClient, lock.Options{
		Key: env.Redis.Control.Store().SweeperKey(), Session: s.id, Log: env.Log,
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

// Phase returns how far the session has come.
func (s *Session) Phase() Phase { return Phase(s.phase.Load()) }

// enter goes on to a later phase, never back, and wakes all fetchers.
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

// cancelAll ends the contexts of all handlers, also of those that start at this moment.
func (s *Session) cancelAll(cause error) {
	s.endHandlers(cause)
	for _, f := range s.allFetchers() {
		f.jobs.attempts.cancel(cause)
	}
}

// hasOneQueue reports that the node serves one queue.
func (s *Session) hasOneQueue() bool { return len(s.fetchers) == 1 }

// endPoll ends the long poll. A job that it may have claimed is handed back.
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

// active counts the handlers that run.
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

// run registers the session and works until ctx ends and the node has drained, or until the
// session is lost: then it returns nil at once. Fetchers whose handlers still run then join
// leftovers, and end with life at the latest.
func (s *Session) run(ctx, life context.Context, isFirst bool, leftovers *sync.WaitGroup) error {
	defer s.wake.Close()
	defer s.poke.Close()
	switch err := s.register(ctx, isFirst); {
	case errors.Is(err, queue.ErrGone): // the reply to its first heartbeat came too late
		s.lose("marked dead before it had joined")
		return nil
	case err != nil:
		return err
	}
	s.log.Info().Int("workers", s.env.Pool.Workers()).Msg("node joined the cluster")
	hard, stopHard := context.WithCancel(life)
	if s.hasOneQueue() { // it sends one request, and polls from then on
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
	running.Go(func() { s.env.Metrics.SendActivity(ctx, s.env.Redis.Data.Store(), &s.log) })
	running.Go(func() { s.env.Breakers.Run(ctx) })
	running.Go(func() { s.countLoop(ctx) })
	running.Go(func() { s.markMasters(ctx) })
	running.Go(func() { s.failoverLoop(ctx) })
	running.Go(func() { s.reportLoop(ctx) })
	running.Go(func() { s.expediteOwn(ctx) })
	running.Go(func() { s.limitsLoop(ctx) })
}

// register waits until Redis has taken the first heartbeat. A permanent error ends only the
// first session of a node.
func (s *Session) register(ctx context.Context, isFirst bool) error {
	s.env.Peers.AnnounceSession(s.id, s.env.Describe().HTTP)
	counted := false // a heartbeat without a reply may have registered the session
	for try := 0; ; try++ {
		err := s.sendHeartbeat()
		if err == nil || errors.Is(err, queue.ErrGone) || conns.IsPermanent(err) && isFirst {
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

// callLimit is the time-out of one request of a fetcher.
func (s *Session) callLimit() time.Duration {
	if s.Phase() == PhaseHandBack {
		return handBackCall
	}
	return conns.CallTimeout
}

// info describes this session to other nodes and to operators.
func (s *Session) info() []byte {
	i := s.env.Describe()
	i.Session, i.Active, i.Draining, i.Passing = s.id, s.ActiveJobs(), s.Draining(), s.fleet.Passing(time.Now())
	i.Pulled, i.Leased = s.pulled()
	i.PullWorkers, i.Overrunning = s.pullWorkers(), s.overrunning()
	b, _ := json.Marshal(i) // plain fields: cannot fail
	return b
}
