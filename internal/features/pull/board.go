package pull

import (
	"container/list"
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// A pull worker asks a node for jobs with an HTTP request, called a poll, which stays open until there is a job or
// its wait is over. A node can have 10,000 open polls, so they cannot each ask Redis. Instead they wait on the
// node's Board. The node's fetch loop for a queue asks the board when a request is needed (Queue.Due), claims jobs
// for many polls with one request (see offer.go), and hands the jobs out.
//
// There are two sorts of polls. A waiting poll causes a request only if the queue may have jobs. A look is a poll
// that always asks each of its queues, and ends when all of them have answered. A poll with a wait under one second
// begins as a look, so that it does not end before Redis has been asked.

const (
	// Never is what Queue.Due returns while there is no reason to ask Redis.
	Never = time.Hour

	otherKindsPause = 100 * time.Millisecond // the pause after a request that found only kinds that no poll wants
	readOnPause     = 10 * time.Millisecond  // that pause, if the next request will search further in the queue
	lookTimeout     = 10 * time.Second       // the longest time that a look waits for Redis
	readOnFor       = lookTimeout / 2        // how long a look keeps asking while Redis skips jobs of other kinds
	lastLookTimeout = 2 * time.Second        // extra time for a poll whose wait is over; clients allow 3 s
	remembered      = time.Minute            // how long a kind counts as wanted after the last poll for it
	maxKinds        = 1000                   // the most kinds remembered for a queue; further ones count as "all kinds"
)

// Board holds the open polls of a node. It does no I/O. The zero value is ready to use. All methods of a Board, and
// of its queues and offers, are safe for concurrent use.
type Board struct {
	mu     sync.Mutex
	polls  map[*poll]bool
	closed bool
	barred map[string]int // the workers that get no further suspect for now: see suspects.go

	leasesMu sync.Mutex // a separate lock, because Deliver holds mu when a lease begins
	leases   map[string]leaseCount
}

// Queue holds the polls that ask one queue for jobs.
type Queue struct {
	board    *Board
	name     string
	changed  func()
	groups   []*group // the polls, by what they ask for; the first group is served next
	mayHave  bool     // there may be waiting jobs in Redis
	holds    bool     // the last reply reported jobs that are held back, and the reason
	needSlot bool     // the last reply left jobs behind that need a free slot, and cannot be prefetched
	inFlight int      // the number of offers whose request has not ended
	wanted   map[string]time.Time
	held     map[string]int // open leases, by the kinds that their workers asked for
}

// group holds the polls of a queue that ask for the same kinds with the same limits, so that one request can serve
// them all. It has nothing to do with the groups of jobs.
type group struct {
	kinds     []string // sorted
	kindMax   map[string]int
	polls     list.List // first the looks, then the waiting polls, the oldest first
	restUntil time.Time
}

// poll is one open request of a worker.
type poll struct {
	Request
	look     bool // the poll ends when each of its queues has answered once
	readsOn  bool // the last answer does not count, because Redis stopped while it skipped jobs of other kinds
	isLate   bool // its wait is over, and it has become a look
	began    time.Time
	reserved bool // an offer is asking Redis for it
	queues   []*Queue
	places   map[*Queue]place // its position in each queue that it still asks
	done     chan struct{}    // closed when claims and err are final
	claims   []*jobrun.Claim
	waiting  jobrun.HeldBack // the held-back jobs in the queues that have answered its look
	err      error
}

type place struct {
	group *group
	entry *list.Element
	asked bool // a request for the poll to this queue has ended
}

// NewQueue adds a queue. The board calls changed when Due or Idle may have changed. changed must
// neither block nor call the board.
func (b *Board) NewQueue(name string, changed func()) *Queue {
	return &Queue{board: b, name: name, changed: changed, mayHave: true, wanted: map[string]time.Time{}, held: map[string]int{}}
}

// Poll waits for jobs from one of the queues, and returns them. It returns no jobs when r.Wait is over or ctx has
// ended. Even with a short wait, it asks each queue before it gives up. A worker that only prefetches, and has no
// free slot, does not wait.
//
// If Redis is slow, Poll takes longer than r.Wait: by up to 2 s for the queues that have not answered yet (see
// beginLastLook). With a wait under one second, the first look can add up to 10 s more.
func (b *Board) Poll(ctx context.Context, r Request, queues []*Queue) ([]*jobrun.Claim, error) {
	if r.Kinds = slices.Compact(slices.Sorted(slices.Values(r.Kinds))); len(r.Kinds) == 0 {
		r.Kinds = []string{jobdata.AnyKind}
	}
	if r.Ahead > 0 && r.slots() == 0 {
		if r.Wait, r.Waiting = 0, nil; len(b.filter(queues, (*Queue).needsSlot)) > 0 {
			return nil, nil
		}
	}
	if r.Wait < time.Second {
		if claims, err := b.wait(ctx, &poll{Request: r, look: true}, queues, lookTimeout); len(claims) > 0 || err != nil || r.Wait == 0 {
			return claims, err
		}
	}
	return b.wait(ctx, &poll{Request: r}, queues, r.Wait)
}

// filter returns the queues for which the function "keep" is true. It locks mu itself.
func (b *Board) filter(queues []*Queue, keep func(*Queue) bool) []*Queue {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(queues), func(q *Queue) bool { return !keep(q) })
}

// wait puts p on the board, and waits until p is answered or limit has passed.
func (b *Board) wait(ctx context.Context, p *poll, queues []*Queue, limit time.Duration) ([]*jobrun.Claim, error) {
	p.began = time.Now()
	if err := b.add(p, queues); err != nil {
		return nil, err
	}
	var err error
	switch {
	case p.endsWithin(ctx, limit):
	case p.look:
		err = jobdata.ErrUnreachable
	default:
		b.beginLastLook(p)
		p.endsWithin(ctx, lastLookTimeout)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.end(p, err); p.Waiting != nil {
		*p.Waiting = p.waiting
	}
	if p.isLate { // its wait ended without a job, so an error of the last look does not matter
		return p.claims, nil
	}
	return p.claims, p.err
}

// endsWithin waits until the poll is answered or ctx ends. It returns false if limit passes first.
func (p *poll) endsWithin(ctx context.Context, limit time.Duration) bool {
	select {
	case <-p.done:
	case <-ctx.Done():
	case <-time.After(limit):
		return false
	}
	return true
}

// beginLastLook turns a poll whose wait is over into a look at the queues that have not answered it yet. Otherwise
// a poll would never get a job while Redis is slower than the poll's wait. If the worker wants to know why jobs are
// held back, the poll also asks the queues with such jobs again, because their last reply may be old.
func (b *Board) beginLastLook(p *poll) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.polls[p] {
		return
	}
	p.look, p.isLate, p.readsOn = true, true, false
	for q, at := range p.places {
		isInFlight := p.reserved && q.inFlight > 0
		missedTurn := !at.asked && (q.mayHave || q.inFlight > 0)
		if isInFlight || missedTurn || q.holds && p.Waiting != nil {
			at.group.polls.MoveToFront(at.entry)
			q.changed()
		} else {
			q.remove(p)
		}
	}
	if len(p.places) == 0 {
		b.end(p, nil)
	}
}

func (b *Board) add(p *poll, queues []*Queue) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.closed:
		return ErrDraining
	case len(b.polls) >= MaxPolls:
		return ErrTooManyPolls
	case b.polls == nil:
		b.polls = map[*poll]bool{}
	}
	b.polls[p], p.done, p.queues, p.places = true, make(chan struct{}), queues, map[*Queue]place{}
	for _, i := range rand.Perm(len(queues)) { // so that no queue is always the first
		if _, twice := p.places[queues[i]]; !twice {
			queues[i].add(p)
		}
	}
	return nil
}

// end answers a poll, unless it was answered before. The caller holds mu.
func (b *Board) end(p *poll, err error) {
	if !b.polls[p] {
		return
	}
	for q := range p.places {
		q.remove(p)
	}
	delete(b.polls, p)
	p.err = err
	close(p.done)
}

// SetClosed(true) ends all polls and refuses new ones. SetClosed(false) accepts polls again.
func (b *Board) SetClosed(closed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed = closed; closed {
		for p := range b.polls {
			b.end(p, ErrInterrupted)
		}
	}
}

// Interrupt ends, with ErrInterrupted, each poll that asks a queue for which isMeant is true.
func (b *Board) Interrupt(isMeant func(queue string) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for p := range b.polls {
		if slices.ContainsFunc(p.Queues, isMeant) {
			b.end(p, ErrInterrupted)
		}
	}
}

// Len counts the open polls.
func (b *Board) Len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.polls)
}

// Workers returns, for each worker with an open poll for this queue, the kinds that it asks for.
func (q *Queue) Workers() map[string][]string {
	q.board.mu.Lock()
	defer q.board.mu.Unlock()
	kinds := map[string][]string{}
	for _, g := range q.groups {
		seen := map[string]bool{}
		for e := g.polls.Front(); e != nil; e = e.Next() {
			if name := e.Value.(*poll).Worker; !seen[name] {
				seen[name], kinds[name] = true, append(kinds[name], g.kinds...)
			}
		}
	}
	return kinds
}

func (q *Queue) add(p *poll) {
	at := slices.IndexFunc(q.groups, func(g *group) bool { return slices.Equal(g.kinds, p.Kinds) && maps.Equal(g.kindMax, p.KindMax[q.name]) })
	if at < 0 {
		at, q.groups = len(q.groups), append(q.groups, &group{kinds: p.Kinds, kindMax: p.KindMax[q.name]})
	}
	g := q.groups[at]
	p.places[q] = place{group: g, entry: g.polls.PushBack(p)}
	if p.look {
		g.polls.MoveToFront(p.places[q].entry)
	}
	q.changed()
}

func (q *Queue) remove(p *poll) {
	g := p.places[q].group
	g.polls.Remove(p.places[q].entry)
	delete(p.places, q)
	if g.polls.Len() == 0 {
		q.groups = slices.DeleteFunc(q.groups, func(other *group) bool { return other == g })
		q.remember(g.kinds...)
	}
}

func (q *Queue) remember(kinds ...string) {
	for _, kind := range kinds {
		if _, known := q.wanted[kind]; !known && len(q.wanted) >= maxKinds {
			kind = jobdata.AnyKind
		}
		q.wanted[kind] = time.Now()
	}
}

// Hold makes Kinds list these kinds until release is called. It is needed because a worker that is busy with a job
// does not poll, although it still serves its kinds.
func (q *Queue) Hold(kinds []string) (release func()) {
	add := func(n int) {
		q.board.mu.Lock()
		defer q.board.mu.Unlock()
		for _, kind := range kinds {
			if q.held[kind] += n; q.held[kind] == 0 {
				delete(q.held, kind)
			}
		}
	}
	add(1)
	return func() { add(-1) }
}

// Kinds returns the kinds that workers asked for or held in the last minute, sorted.
func (q *Queue) Kinds() []string {
	q.board.mu.Lock()
	defer q.board.mu.Unlock()
	for _, g := range q.groups {
		q.remember(g.kinds...)
	}
	for kind := range q.held {
		q.remember(kind)
	}
	maps.DeleteFunc(q.wanted, func(_ string, at time.Time) bool { return time.Since(at) > remembered })
	return slices.Sorted(maps.Keys(q.wanted))
}

// Idle reports that polls are open, but the queue seems to have no job. The node then waits for a wake token, which
// is an entry in Redis that wakes one idle node when a job can start.
func (q *Queue) Idle() bool {
	q.board.mu.Lock()
	defer q.board.mu.Unlock()
	return len(q.groups) > 0 && !q.mayHave && q.inFlight == 0
}

// Asking reports that a request for the polls is in flight or due.
func (q *Queue) Asking(now time.Time) bool {
	q.board.mu.Lock()
	defer q.board.mu.Unlock()
	return q.inFlight > 0 || slices.ContainsFunc(q.groups, func(g *group) bool { return q.due(g, now) <= 0 })
}

// Wake notes that the queue may have jobs, so that a request for the waiting polls becomes due.
func (q *Queue) Wake() {
	q.board.mu.Lock()
	defer q.board.mu.Unlock()
	q.mayHave = true
}

// Due returns the time until the next request to Redis is needed, which is when Offer will return an offer. It
// returns Never if no request is in sight.
func (q *Queue) Due(now time.Time) time.Duration {
	q.board.mu.Lock()
	defer q.board.mu.Unlock()
	wait := Never
	for _, g := range q.groups {
		wait = min(wait, q.due(g, now))
	}
	return wait
}

func (q *Queue) due(g *group, now time.Time) time.Duration {
	for e := g.polls.Front(); e != nil; e = e.Next() {
		switch p := e.Value.(*poll); {
		case p.reserved:
		case p.look && !p.readsOn:
			return 0
		case p.look, q.mayHave:
			return g.restUntil.Sub(now)
		default:
			return Never
		}
	}
	return Never
}
