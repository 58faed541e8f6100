package pull

import (
	"container/list"
	"context"
	"errors"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

const (
	// Never is what Queue.Due returns while there is no reason to ask Redis.
	Never = time.Hour

	otherKindsPause = 100 * time.Millisecond // after a request that found only other kinds
	lookTimeout     = 10 * time.Second       // for a poll that does not wait for jobs
	remembered      = time.Minute            // a kind counts as wanted so long after the last poll
	maxKinds        = 100                    // remembered for a queue; further ones count as all kinds
)

// Board has the open polls of a node. It does no I/O. The zero value is ready, and all methods,
// also those of its queues and offers, are safe for concurrent use.
type Board struct {
	mu     sync.Mutex
	polls  map[*poll]bool
	closed bool
	barred map[string]int // workers that hold a suspect

	crashedMu sync.Mutex // Deliver holds mu when a lease begins
	crashed   map[string]crashed
}

// Queue has the polls for one queue.
type Queue struct {
	board    *Board
	changed  func()
	groups   []*group // the first one is served next
	mayHave  bool     // jobs may wait in Redis
	inFlight int      // offers
	wanted   map[string]time.Time
	held     map[string]int // open leases, by the kinds that their workers asked for
}

// group has the polls of a queue that ask for the same kinds.
type group struct {
	kinds     []string // sorted
	kindMax   map[string]int
	polls     list.List // those that only look, then the others by age
	restUntil time.Time
}

// poll is one open request of a worker.
type poll struct {
	Request
	look     bool // it ends when each of its queues has answered once
	reserved bool // by an offer
	places   map[*Queue]place
	done     chan struct{} // claims and err are final
	claims   []*store.Claim
	err      error
}

type place struct {
	group *group
	entry *list.Element
}

// NewQueue adds a queue. The board calls changed when Due or Idle may have changed. changed must
// neither block nor call the board.
func (b *Board) NewQueue(changed func()) *Queue {
	return &Queue{board: b, changed: changed, mayHave: true, wanted: map[string]time.Time{}, held: map[string]int{}}
}

// Poll returns jobs of one of the queues, or none when r.Wait is over or ctx has ended. With a
// short wait it asks each queue at least once.
func (b *Board) Poll(ctx context.Context, r Request, queues []*Queue) ([]*store.Claim, error) {
	if r.Kinds = slices.Compact(slices.Sorted(slices.Values(r.Kinds))); len(r.Kinds) == 0 {
		r.Kinds = []string{store.AnyKind}
	}
	if r.Wait < time.Second {
		if claims, err := b.wait(ctx, &poll{Request: r, look: true}, queues, lookTimeout); len(claims) > 0 || err != nil || r.Wait == 0 {
			return claims, err
		}
	}
	return b.wait(ctx, &poll{Request: r}, queues, r.Wait)
}

func (b *Board) wait(ctx context.Context, p *poll, queues []*Queue, limit time.Duration) ([]*store.Claim, error) {
	if err := b.add(p, queues); err != nil {
		return nil, err
	}
	var err error
	select {
	case <-p.done:
	case <-ctx.Done():
	case <-time.After(limit):
		if p.look {
			err = store.ErrUnreachable
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.end(p, err)
	return p.claims, p.err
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
	b.polls[p], p.done, p.places = true, make(chan struct{}), map[*Queue]place{}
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

// SetClosed ends all polls and refuses new ones, or accepts them again.
func (b *Board) SetClosed(closed bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closed = closed; closed {
		for p := range b.polls {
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

// HasPoll reports whether a worker has an open poll.
func (b *Board) HasPoll(worker string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for p := range b.polls {
		if p.Worker == worker {
			return true
		}
	}
	return false
}

func (q *Queue) add(p *poll) {
	at := slices.IndexFunc(q.groups, func(g *group) bool { return slices.Equal(g.kinds, p.Kinds) && maps.Equal(g.kindMax, p.KindMax) })
	if at < 0 {
		at, q.groups = len(q.groups), append(q.groups, &group{kinds: p.Kinds, kindMax: p.KindMax})
	}
	g := q.groups[at]
	p.places[q] = place{g, g.polls.PushBack(p)}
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
			kind = store.AnyKind
		}
		q.wanted[kind] = time.Now()
	}
}

// Hold keeps kinds in Kinds until release is called. A worker that is busy with a job does not poll.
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

// Idle reports that polls are open and no job is known. The node then waits for a wake token.
func (q *Queue) Idle() bool {
	q.board.mu.Lock()
	defer q.board.mu.Unlock()
	return len(q.groups) > 0 && !q.mayHave && q.inFlight == 0
}

// Wake notes that jobs may wait.
func (q *Queue) Wake() {
	q.board.mu.Lock()
	defer q.board.mu.Unlock()
	q.mayHave = true
}

// Due returns how long it is until Offer has something to ask for.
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
		case p.look:
			return 0
		case q.mayHave:
			return g.restUntil.Sub(now)
		default:
			return Never
		}
	}
	return Never
}

// Offer is one request for jobs on behalf of some polls. It must end with Deliver or Fail.
type Offer struct {
	Want  int
	Kinds map[string]int // as store.Fetch takes them

	Suspects store.Room // one at most
	Taker    string     // the worker that gets it

	taker *poll
	queue *Queue
	group *group
	polls []*poll
}

// Offer reserves polls for a request of up to most jobs. It returns nil if none is due.
func (q *Queue) Offer(now time.Time, most int) *Offer {
	q.board.mu.Lock()
	defer q.board.mu.Unlock()
	at := slices.IndexFunc(q.groups, func(g *group) bool { return q.due(g, now) <= 0 })
	if at < 0 {
		return nil
	}
	o := &Offer{queue: q, group: q.groups[at]}
	q.groups = append(slices.Delete(q.groups, at, at+1), o.group)
	q.mayHave, q.inFlight = false, q.inFlight+1
	for e := o.group.polls.Front(); e != nil && o.Want < most; e = e.Next() {
		if p := e.Value.(*poll); !p.reserved {
			p.reserved, o.polls, o.Want = true, append(o.polls, p), min(o.Want+p.Max, most)
		}
	}
	o.chooseTaker()
	if o.Kinds = o.group.kindMax; o.group.kinds[0] != store.AnyKind {
		o.Kinds = map[string]int{store.AnyKind: 0}
		for _, kind := range o.group.kinds {
			o.Kinds[kind] = o.Want
			if most, limited := o.group.kindMax[kind]; limited {
				o.Kinds[kind] = most
			}
		}
	}
	return o
}

// Deliver spreads claims evenly over the polls. They are those of the reply that can run. It
// calls start for each before the worker gets it, and returns those for which no poll is left.
// A suspect goes to the poll of Taker, which gets nothing else.
func (o *Offer) Deliver(reply *store.FetchReply, claims []*store.Claim, start func(*store.Claim, Request)) (left []*store.Claim) {
	q, b := o.queue, o.queue.board
	b.mu.Lock()
	defer b.mu.Unlock()
	free := slices.DeleteFunc(slices.Clone(o.polls), func(p *poll) bool { return !b.polls[p] })
	if slices.ContainsFunc(claims, (*store.Claim).IsSuspect) {
		free = slices.DeleteFunc(free, func(p *poll) bool { return p == o.taker })
	}
	for _, c := range claims {
		var p *poll
		switch {
		case c.IsSuspect() && b.polls[o.taker]:
			p = o.taker
		case c.IsSuspect() || len(free) == 0:
			left = append(left, c)
			continue
		default:
			if p, free = free[0], free[1:]; len(p.claims)+1 < p.Max {
				free = append(free, p)
			}
		}
		start(c, p.Request)
		p.claims = append(p.claims, c)
	}
	for _, p := range o.polls {
		if b.polls[p] && p.look && len(reply.Claims) == 0 {
			q.remove(p)
		}
		if len(p.claims) > 0 || len(p.places) == 0 {
			b.end(p, nil)
		}
	}
	// Jobs of other kinds keep the wake token there, so only a pause helps.
	if len(reply.Passed) > 0 {
		o.group.restUntil = time.Now().Add(time.Duration(len(q.groups)) * otherKindsPause)
	} else if reply.Backlog == 0 {
		for _, g := range q.groups {
			g.restUntil = time.Time{}
		}
	}
	o.release(reply.Backlog > 0 && len(reply.Claims)+len(reply.Passed) > 0)
	return left
}

// Fail ends an offer whose request failed. Polls that only look get the error. The others go on
// waiting.
func (o *Offer) Fail(err error) {
	b := o.queue.board
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range o.polls {
		if p.look && !errors.Is(err, store.ErrOvertaken) {
			b.end(p, err)
		}
	}
	o.release(true)
}

// release gives the polls that are still open back to all their queues.
func (o *Offer) release(mayHave bool) {
	o.queue.mayHave, o.queue.inFlight = o.queue.mayHave || mayHave, o.queue.inFlight-1
	touched := map[*Queue]bool{o.queue: true}
	for _, p := range o.polls {
		p.reserved = false
		for q := range p.places {
			touched[q] = true
		}
	}
	for q := range touched {
		q.changed()
	}
}
