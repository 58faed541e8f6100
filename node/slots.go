package node

import (
	"cmp"
	"math"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/waits"
	"github.com/kelpiehq/kelpie/queue"
)

// pool counts the slots for handlers: over all queues, for each queue and for each kind.
// How free ones are shared is in fairness.go, and how the node waits for more jobs in
// watcher.go. Its methods are safe for concurrent use.
type pool struct {
	mu            sync.Mutex
	size          int
	used          int // running and reserved
	strict        bool
	queues        []*queueSlots         // in the order of the configuration
	backlogWeight int                   // of the queues with known jobs
	clock         float64               // turn of the queue that got slots last
	kinds         map[string]*kindLimit // only kinds that have a limit, or had one
	runningKinds  map[string]*kindCount
	recent        *kindCount // the one that changed last
	suspects      suspects
	freed         chan struct{} // one slot: there are free slots, or a request was answered
	closed        bool          // no more claims
	paused        atomic.Bool   // no claims until resumed; written under mu
	anyUnwatched  bool          // a queue is unwatched
}

// queueSlots are the slots of one queue.
type queueSlots struct {
	queue        string
	at           int // its index
	weight       int
	max          atomic.Int64 // written under mu
	used         int
	turn         float64       // slots received, divided by weight; the lowest goes next
	hasBacklog   bool          // jobs are known to wait there
	waitingKinds []string      // the known jobs are only of these kinds, which were at their limits
	inFlight     int           // requests that reserved slots
	unwatched    bool          // the present wait for wake tokens leaves this queue out
	notify       chan struct{} // one slot: there may be something to claim
}

// reservation is what a request may claim.
type reservation struct {
	slots  int
	weight int            // of the queue at that time
	kinds  map[string]int // how many of the slots each limited kind may use
}

func newPool(c Config) *pool {
	p := &pool{strict: c.Strict, kinds: map[string]*kindLimit{}, runningKinds: map[string]*kindCount{}, recent: &kindCount{}, freed: make(chan struct{}, 1)}
	for i, q := range c.Queues {
		p.queues = append(p.queues, &queueSlots{queue: q.Name, at: i, notify: make(chan struct{}, 1)})
	}
	p.resize(c)
	return p
}

// unlimited is the limit of a kind whose limit was taken away.
const unlimited = math.MaxInt32

// resize applies the limits and weights of a configuration. Running jobs keep their slots:
// a queue that has too many gets none until it has fewer.
func (p *pool) resize(c Config) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.size, p.backlogWeight = max(c.Workers, 0), 0
	served := make(map[string]Queue, len(c.Queues))
	for _, q := range c.Queues {
		served[q.Name] = q
	}
	for _, s := range p.queues {
		q := served[s.queue]
		s.weight = q.Weight
		s.max.Store(int64(cmp.Or(q.Max, c.Workers)))
		if s.hasBacklog {
			p.backlogWeight += s.weight
		}
	}
	for _, k := range p.kinds { // they stay, since requests in flight may have reserved some
		k.max = unlimited
	}
	for kind, most := range c.KindMax {
		p.limitOf(kind).max = most
	}
	p.offer()
}

// limitOf returns the limit of a kind, and adds it if there is none. The caller holds mu.
func (p *pool) limitOf(kind string) *kindLimit {
	if p.kinds[kind] == nil {
		p.kinds[kind] = &kindLimit{max: unlimited}
		if n := p.runningKinds[kind]; n != nil {
			p.kinds[kind].used = n.n
		}
	}
	return p.kinds[kind]
}

// shape returns how many handlers run at most, and the weights of the queues.
func (p *pool) shape() (workers int, weights map[string]int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	weights = make(map[string]int, len(p.queues))
	for _, s := range p.queues {
		weights[s.queue] = s.weight
	}
	return p.size, weights
}

// reportedLimits returns the limits that are below the number of workers.
func (p *pool) reportedLimits() (queues, kinds map[string]int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	queues, kinds = map[string]int{}, map[string]int{}
	for _, s := range p.queues {
		if most := s.limit(); most > 0 && most < p.size {
			queues[s.queue] = most
		}
	}
	for kind, k := range p.kinds {
		if k.max < p.size {
			kinds[kind] = k.max
		}
	}
	return queues, kinds
}

// workers is how many handlers may run.
func (p *pool) workers() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.size
}

// limit is how many slots the queue may have.
func (s *queueSlots) limit() int { return int(s.max.Load()) }

// slotsOf returns the slots of a queue, or nil.
func (p *pool) slotsOf(queue string) *queueSlots {
	for _, s := range p.queues {
		if s.queue == queue {
			return s
		}
	}
	return nil
}

// reserve takes up to most free slots for a request, within the queue's fair share.
func (p *pool) reserve(s *queueSlots, most int) reservation {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reserveLocked(s, most)
}

// reserveIdle takes one slot for a queue without known jobs.
func (p *pool) reserveIdle(s *queueSlots) (r reservation) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if s.hasBacklog {
		return r
	}
	return p.reserveLocked(s, 1)
}

func (p *pool) reserveLocked(s *queueSlots, most int) (r reservation) {
	if p.shut() {
		return r
	}
	r.slots = max(min(p.room(s, p.demand()), most), 0)
	if r.slots == 0 {
		return r
	}
	s.inFlight, r.weight = s.inFlight+1, s.weight
	p.used, s.used = p.used+r.slots, s.used+r.slots
	p.join(s)
	p.clock = s.turn
	s.turn += float64(r.slots) / float64(s.weight)
	r.kinds = p.reserveKinds(s, r.slots)
	return r
}

// commit ends a reservation. The request brought jobs of these kinds, or none if it failed.
// hasBacklog says that more jobs wait, and waitingKinds that all of them are of kinds at
// their limits.
func (p *pool) commit(s *queueSlots, r reservation, got []string, hasBacklog bool, waitingKinds []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	unused := r.slots - len(got)
	p.used, s.used = p.used-unused, s.used-unused
	if r.slots > 0 {
		s.inFlight--
		s.turn -= float64(unused) / float64(r.weight)
	}
	p.setBacklogLocked(s, hasBacklog)
	p.releaseKinds(s, r, got, waitingKinds)
	p.offer()
	waits.Notify(p.freed) // also without a free slot: the watcher waits for the reply
}

// release frees the slot of a job.
func (p *pool) release(s *queueSlots, kind string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.used--
	s.used--
	if k := p.kinds[kind]; k != nil {
		k.used--
	}
	p.count(kind, -1)
	p.offer()
}

// offer wakes the watcher and every queue that could use a free slot, unwatched ones
// included. The caller holds mu.
func (p *pool) offer() {
	if p.used >= p.size {
		return
	}
	if p.backlogWeight > 0 || p.anyUnwatched {
		d := p.demand()
		for _, s := range p.queues {
			if (p.wants(s) || s.unwatched) && p.room(s, d) > 0 {
				waits.Notify(s.notify)
			}
		}
	}
	waits.Notify(p.freed)
}

// close ends claiming.
func (p *pool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
}

// pause ends or resumes claiming. It returns whether claiming was paused before.
func (p *pool) pause(paused bool) (before bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	waits.Notify(p.freed)
	return p.paused.Swap(paused)
}

// shut reports that nothing may be claimed. The caller holds mu.
func (p *pool) shut() bool { return p.closed || p.paused.Load() }

// active counts the slots that are running or reserved.
func (p *pool) active() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.used
}

// kindCount is how many jobs of a kind run.
type kindCount struct {
	kind string
	n    int
}

// manyKinds is the size of runningKinds above which idle kinds are evicted.
const manyKinds = 1000

// count counts the running jobs of each kind, so that a kind can get a limit while its jobs
// run. Most jobs are of the same kind as the one before, which needs no lookup.
func (p *pool) count(kind string, n int) {
	k := p.recent
	if k.kind != kind {
		if k = p.runningKinds[kind]; k == nil {
			k = &kindCount{kind: strings.Clone(kind)} // it is part of a reply of Redis
			p.runningKinds[k.kind] = k
		}
		p.recent = k
	}
	if k.n += n; k.n == 0 && len(p.runningKinds) > manyKinds {
		delete(p.runningKinds, kind)
		p.recent = &kindCount{}
	}
}

// running counts the slots that have a job. The others are free, or reserved by a request.
func (p *pool) running() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, k := range p.runningKinds {
		n += k.n
	}
	return n
}

// maxSuspects is how many suspects run on a node at most.
const maxSuspects = 16

// suspects are jobs that were running during two node crashes. A node runs only a few at a
// time, so that the next crash narrows down the cause.
type suspects struct {
	running  map[*queue.Claim]int // the places that each takes
	reserved int
}

// reserveSuspects takes the free places for suspects until commitSuspects.
func (p *pool) reserveSuspects() store.Room {
	p.mu.Lock()
	defer p.mu.Unlock()
	r := store.Room{All: min(max(p.size/4, 1), maxSuspects)}
	r.Free = r.All - p.suspects.reserved
	for c, places := range p.suspects.running {
		if !store.HasAdvanced(c) { // a job that saves a new value is no suspect
			r.Free -= places
		}
	}
	r.Free = max(r.Free, 0) // there may have been more workers
	p.suspects.reserved += r.Free
	return r
}

// commitSuspects ends what reserveSuspects began: suspects among the claims keep a place.
func (p *pool) commitSuspects(r store.Room, claims []*queue.Claim) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.suspects.reserved -= r.Free
	for _, c := range claims {
		if places := c.Places(r.All); places > 0 {
			if p.suspects.running == nil {
				p.suspects.running = map[*queue.Claim]int{}
			}
			p.suspects.running[c] = places
		}
	}
}

// releaseSuspect frees the places of a suspect that has ended.
func (p *pool) releaseSuspect(c *queue.Claim) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.suspects.running, c)
}
