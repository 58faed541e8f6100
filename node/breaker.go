package node

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/kelpiehq/kelpie/internal/notifier"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	failuresToOpen      = 10
	firstBreakerPause   = time.Second
	longestBreakerPause = 30 * time.Second

	maxBreakers      = 10_000           // pull workers choose their names and kinds
	reportedBreakers = 20               // in the description of the node
	reportFailureFor = time.Minute      // of a breaker that is not open
	forgetWorker     = 10 * time.Minute // after its last poll or result
)

// breakerState says whether jobs of a kind are taken.
type breakerState int

const (
	breakerClosed  breakerState = iota
	breakerAsking               // no job until Redis has said whether there is a place
	breakerPaused               // open: no job
	breakerProbing              // open: one job at a time
)

// jobsAtOnce is how many jobs each state allows.
var jobsAtOnce = [...]int{breakerClosed: unlimited, breakerAsking: 0, breakerPaused: 0, breakerProbing: 1}

// breaker is the circuit breaker of one kind, for a pull worker or, if Worker is "", for the
// handler of this node. It exists from a failure until the next completion.
type breaker struct {
	store.WorkerKind
	state    breakerState
	failures int // in a row
	failedAt time.Time
	seenAt   time.Time // the last poll or result of the worker
	pause    time.Duration
	timer    *time.Timer  // ends the pause
	probe    *queue.Claim // the job that the worker has while it is probing
	watched  bool         // a goroutine runs breakers.watch
	removed  chan struct{}
	info     queue.BreakerInfo
}

func (b *breaker) isOpen() bool { return b.state >= breakerPaused }

// breakers are the circuit breakers of a node: see "Circuit breakers" in the package comment.
// Its methods are safe for concurrent use.
type breakers struct {
	node     *Node
	life     context.Context
	end      context.CancelFunc
	watchers sync.WaitGroup
	inUse    atomic.Bool // all is not empty; written under mu

	mu      sync.Mutex
	modes   breakerModes
	all     map[store.WorkerKind]*breaker
	changed context.Context // ends when the breaker of a pull worker gets another state
	change  context.CancelFunc
}

func newBreakers(n *Node) *breakers {
	s := &breakers{node: n, modes: n.cfg.Breaker, all: map[store.WorkerKind]*breaker{}}
	s.life, s.end = context.WithCancel(context.Background())
	s.changed, s.change = context.WithCancel(context.Background())
	return s
}

// stop gives up all places.
func (s *breakers) stop() {
	s.mu.Lock()
	s.end()
	for _, b := range s.all {
		s.remove(b)
	}
	s.mu.Unlock()
	s.watchers.Wait()
}

// setModes applies a reload. Only BreakerOff ends a pause.
func (s *breakers) setModes(modes breakerModes) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.modes = modes
	for _, b := range s.all {
		if modes.of(b.Kind) == BreakerOff {
			s.remove(b)
		}
	}
}

// count notes how an attempt has ended. worker is "" for a handler of this node.
func (s *breakers) count(worker string, r *store.Result) {
	c, failed := r.Claim(), r.IsFailure()
	if !failed && (r.Verb != store.OutcomeComplete || !s.inUse.Load()) || c.Queue == notifier.Queue {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.all[store.WorkerKind{Worker: worker, Kind: c.Kind}]
	if !failed {
		if b != nil {
			s.remove(b)
		}
		return
	}
	if b == nil {
		if b = s.add(worker, c.Kind); b == nil {
			return
		}
	}
	b.failures++
	b.failedAt, b.seenAt = time.Now(), time.Now()
	if b.failures < failuresToOpen {
		return
	}
	b.info.Queue, b.info.Error = c.Queue, errorLine(r.Err)
	switch {
	case b.failures == failuresToOpen:
		s.enter(b, breakerAsking)
	case b.state == breakerProbing:
		s.pause(b)
	}
	s.startWatch(b)
}

// admit reports whether a claimed job may start. If not, the caller hands it back.
func (s *breakers) admit(worker string, c *queue.Claim) bool {
	if !s.inUse.Load() {
		return true
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.all[store.WorkerKind{Worker: worker, Kind: c.Kind}]
	switch {
	case b == nil || b.state == breakerClosed:
		return true
	case b.state == breakerPaused || b.probe != nil: // it was asked for earlier
		return false
	case c.Attempt > 1 && c.Attempt >= c.MaxAttempts && s.modes.of(c.Kind) != BreakerAll:
		if b.state == breakerProbing {
			b.info.Queue = c.Queue // if no other node serves this queue, the breaker loses its place
			s.pause(b)
		}
		return false
	case b.state == breakerProbing && worker != "": // the pool limits a handler
		b.probe = c
		s.enter(b, breakerProbing)
	}
	return true
}

// endProbe lets a pull worker have the next job of a kind, however the last one has ended.
func (s *breakers) endProbe(worker string, c *queue.Claim) {
	if !s.inUse.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if b := s.all[store.WorkerKind{Worker: worker, Kind: c.Kind}]; b != nil && b.probe == c {
		b.probe = nil
		s.enter(b, b.state)
	}
}

// limitsOf returns how many jobs of some kinds a pull worker may get. They hold until changed ends.
func (s *breakers) limitsOf(worker string) (limits map[string]int, changed context.Context) {
	if !s.inUse.Load() {
		return nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range s.all {
		if b.Worker != worker {
			continue
		}
		if b.seenAt = time.Now(); b.state == breakerClosed {
			continue
		}
		if limits == nil {
			limits = map[string]int{}
		}
		if limits[b.Kind] = jobsAtOnce[b.state]; b.probe != nil {
			limits[b.Kind] = 0
		}
		s.startWatch(b) // it has ended if the worker was away
	}
	return limits, s.changed
}

// report describes the breakers that are open or would like to be, the open ones first. It also
// forgets pull workers that are gone.
func (s *breakers) report() (infos []queue.BreakerInfo, modes map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var closed []queue.BreakerInfo
	for _, b := range slices.SortedFunc(maps.Values(s.all), func(a, b *breaker) int {
		return cmp.Or(cmp.Compare(a.Worker, b.Worker), cmp.Compare(a.Kind, b.Kind))
	}) {
		switch b.info.Open = b.isOpen(); {
		case b.Worker != "" && !b.watched && time.Since(b.seenAt) > forgetWorker:
			s.remove(b)
		case b.info.Open && b.watched:
			infos = append(infos, b.info)
		case !b.info.Open && !b.info.Since.IsZero() && time.Since(b.failedAt) < reportFailureFor:
			closed = append(closed, b.info)
		}
	}
	infos = append(infos, closed...)
	return infos[:min(len(infos), reportedBreakers)], s.modes.texts()
}

// openByKind counts the open breakers. It has each kind whose handler can have one.
func (s *breakers) openByKind() map[string]int {
	s.mu.Lock()
	defer s.mu.Unlock()
	open := map[string]int{}
	for kind := range s.node.handlers {
		if s.modes.of(kind) != BreakerOff {
			open[kind] = 0
		}
	}
	for _, b := range s.all {
		if b.isOpen() && b.watched {
			open[b.Kind]++
		}
	}
	return open
}

// add returns nil if the kind has no breaker. The caller holds mu, as for the rest of this file.
func (s *breakers) add(worker, kind string) *breaker {
	if s.modes.of(kind) == BreakerOff || s.life.Err() != nil || worker != "" && len(s.all) >= maxBreakers {
		return nil
	}
	b := &breaker{WorkerKind: store.WorkerKind{Worker: worker, Kind: kind}, info: queue.BreakerInfo{Worker: worker, Kind: kind}}
	b.removed = make(chan struct{})
	s.all[b.WorkerKind] = b
	s.inUse.Store(true)
	return b
}

func (s *breakers) remove(b *breaker) {
	s.close(b)
	close(b.removed)
	delete(s.all, b.WorkerKind)
	s.inUse.Store(len(s.all) > 0)
}

func (s *breakers) close(b *breaker) {
	if b.isOpen() {
		b.timer.Stop()
		s.node.log.Info().Str("kind", b.Kind).Str("worker", b.Worker).Msg("circuit breaker closed")
	}
	if b.pause, b.probe = 0, nil; b.state != breakerClosed {
		s.enter(b, breakerClosed)
	}
}

// pause begins a pause that is twice as long as the last one.
func (s *breakers) pause(b *breaker) {
	b.pause = min(max(2*b.pause, firstBreakerPause), longestBreakerPause)
	s.enter(b, breakerPaused)
	b.timer = time.AfterFunc(b.pause, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if b.state == breakerPaused {
			s.enter(b, breakerProbing)
		}
	})
}

// enter sets a state, and applies it to the pool or to the polls.
func (s *breakers) enter(b *breaker, state breakerState) {
	if b.state = state; b.Worker == "" {
		s.node.pool.setBreaker(b.Kind, jobsAtOnce[state])
		return
	}
	s.change()
	s.changed, s.change = context.WithCancel(context.Background())
}
