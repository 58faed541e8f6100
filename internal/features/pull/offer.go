package pull

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A node claims jobs for pull workers only when their polls are waiting, and serves many polls with one request to
// Redis. Such a request is an Offer. Suppose that three polls wait with 2 free slots each. The offer reserves the
// three polls, so that no other queue claims jobs for the same slots, and asks for 6 jobs. If Redis returns 4,
// Deliver deals them out in turns: 2, 1 and 1.
//
// Two things complicate this. A worker can ask for jobs ahead (prefetch), which wait in the worker until it has a
// free slot. And a suspect, which is a job that was running during two crashes, goes to one chosen poll that gets
// no other job.

// Offer is one request for jobs on behalf of some polls. It must end with Deliver or Fail.
type Offer struct {
	Want  int            // the number of jobs for free slots
	Kinds map[string]int // the most jobs of each kind: see jobrun.Fetch.Kinds

	Ahead    int      // the number of further jobs, which will wait in the workers
	NotAhead []string // the kinds that must not be prefetched

	Terms *store.ClaimTerms // nil unless all polls want durable leases

	Suspects jobrun.Room // room for one suspect at most
	Taker    string      // the worker that would get the suspect

	// Rest returns how long to pause after a reply that found only kinds that the polls do not want. Its argument
	// is the pause that would suit a single node. The caller may replace Rest before Deliver. Rest must not call
	// the board.
	Rest func(alone time.Duration) time.Duration

	taker *poll
	queue *Queue
	group *group
	polls []*poll
	ahead []*poll // the polls that may get jobs ahead; a subset of polls
}

// Offer reserves polls for one request, which asks for no more jobs than the argument "most". It serves the groups
// of polls in turn, and returns nil if no request is due.
func (q *Queue) Offer(now time.Time, most int) *Offer {
	q.board.mu.Lock()
	defer q.board.mu.Unlock()
	at := slices.IndexFunc(q.groups, func(g *group) bool { return q.due(g, now) <= 0 })
	if at < 0 {
		return nil
	}
	o := &Offer{queue: q, group: q.groups[at], Rest: func(alone time.Duration) time.Duration { return alone }}
	q.groups = append(slices.Delete(q.groups, at, at+1), o.group)
	q.mayHave, q.inFlight = false, q.inFlight+1
	for e := o.group.polls.Front(); e != nil && o.Want < most; e = e.Next() {
		if p := e.Value.(*poll); !p.reserved {
			p.reserved, o.polls, o.Want = true, append(o.polls, p), min(o.Want+p.slots(), most)
		}
	}
	o.askAhead(most)
	o.chooseTaker()
	o.planTerms()
	if o.Kinds = o.group.kindMax; o.group.kinds[0] != jobdata.AnyKind {
		o.Kinds = map[string]int{jobdata.AnyKind: 0}
		for _, kind := range o.group.kinds {
			o.Kinds[kind] = o.Want + o.Ahead
		}
		for label, most := range o.group.kindMax {
			if _, isAsked := o.Kinds[label]; isAsked || most == 0 {
				o.Kinds[label] = most
			}
		}
	}
	return o
}

// Workers yields the worker of each poll that has a free slot.
func (o *Offer) Workers(yield func(string) bool) {
	for _, p := range o.polls {
		if p.slots() > 0 && !yield(p.Worker) {
			return
		}
	}
}

// needsSlot reports that the queue has jobs that can only go to a free slot. Its workers then get no jobs ahead
// from other queues, because prefetched jobs would take each slot as soon as it is free. The caller holds mu.
func (q *Queue) needsSlot() bool { return q.needSlot }

// askAhead adds to the offer the jobs that the polls want to prefetch. It lists in NotAhead the kinds that must not
// wait in a worker: those with only one attempt or a short timeout, and those that a circuit breaker limits.
func (o *Offer) askAhead(most int) {
	for _, p := range o.polls {
		if p.Ahead > 0 && (o.queue.needSlot || !slices.ContainsFunc(p.queues, (*Queue).needsSlot)) {
			o.ahead, o.Ahead = append(o.ahead, p), min(o.Ahead+p.Ahead, most-o.Want)
			o.NotAhead = appendNotAhead(o.NotAhead, p.Definitions)
		}
	}
	if o.Ahead > 0 {
		o.NotAhead = slices.Compact(slices.Sorted(slices.Values(slices.AppendSeq(o.NotAhead, maps.Keys(o.group.kindMax)))))
	}
}

// Deliver ends the offer, and spreads the claimed jobs evenly over its polls. claims lists the jobs of the reply
// that can run. Deliver calls start for each job before the worker gets it, and returns the jobs for which no open
// poll is left.
//
// A suspect goes to the poll of Taker, which gets no other job. All free slots are filled before any poll gets a
// job ahead.
func (o *Offer) Deliver(reply *jobrun.FetchReply, claims []*jobrun.Claim, start func(*jobrun.Claim, Grant)) (left []*jobrun.Claim) {
	b := o.queue.board
	b.mu.Lock()
	defer b.mu.Unlock()
	free := slices.DeleteFunc(slices.Clone(o.polls), func(p *poll) bool { return !b.polls[p] })
	if slices.ContainsFunc(claims, (*jobrun.Claim).IsSuspect) {
		free = slices.DeleteFunc(free, func(p *poll) bool { return p == o.taker })
	}
	ahead := slices.DeleteFunc(slices.Clone(free), func(p *poll) bool { return !slices.Contains(o.ahead, p) })
	free = slices.DeleteFunc(free, func(p *poll) bool { return p.slots() == 0 })
	for _, c := range claims {
		var p *poll
		index := int(c.Fence - reply.Claims[0].Fence)
		switch mayWait := index >= o.Want; {
		case mayWait && len(free) == 0 && len(left) == 0 && len(ahead) > 0:
			if p, ahead = ahead[0], ahead[1:]; len(p.claims)+1 < p.Max {
				ahead = append(ahead, p)
			}
		case c.IsSuspect() && b.polls[o.taker]:
			p = o.taker
		case c.IsSuspect() || len(free) == 0:
			left = append(left, c)
			continue
		default:
			if p, free = free[0], free[1:]; len(p.claims)+1 < p.slots() {
				free = append(free, p)
			}
		}
		start(c, o.grant(index, p))
		p.claims = append(p.claims, c)
	}
	o.answer(reply)
	return left
}

// answer ends the polls that have received jobs, and the looks (polls that only ask each queue once: see board.go)
// that all their queues have answered. It also decides when the group may ask again. The caller holds mu.
func (o *Offer) answer(reply *jobrun.FetchReply) {
	q, b, waiting := o.queue, o.queue.board, jobrun.HeldBackOf(reply)
	onlyForSlots := len(reply.Claims) <= o.Want && (len(reply.Claims) > 0 || o.Want == 0)
	q.holds, q.needSlot = waiting.Jobs > 0, o.Ahead > 0 && onlyForSlots && reply.Backlog > 0 && !reply.Paused
	for _, p := range o.polls {
		p.readsOn = jobrun.MoreToRead(reply) && !p.isLate && time.Since(p.began) < readOnFor
		if _, asks := p.places[q]; asks && p.look && len(reply.Claims) == 0 && !p.readsOn {
			q.remove(p)
			p.waiting.Add(waiting)
		}
		if len(p.claims) > 0 || len(p.places) == 0 {
			b.end(p, nil)
		}
	}
	// While jobs of other kinds are waiting, the queue always has a wake token, so waiting for that token would
	// return at once. Only a pause prevents a busy loop.
	if jobrun.MoreToRead(reply) {
		o.group.restUntil = time.Now().Add(readOnPause)
	} else if len(reply.Passed) > 0 {
		o.group.restUntil = time.Now().Add(o.Rest(time.Duration(len(q.groups)) * otherKindsPause))
	} else if reply.Backlog == 0 {
		for _, g := range q.groups {
			g.restUntil = time.Time{}
		}
	}
	o.release(reply.Backlog > 0 && (len(reply.Claims)+len(reply.Passed) > 0 || o.Want == 0))
}

// Fail ends an offer whose request has failed. The looks among its polls end with the error, unless the request was
// only overtaken by a newer one. All other polls keep waiting.
func (o *Offer) Fail(err error) {
	b := o.queue.board
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range o.polls {
		if p.look && !errors.Is(err, jobdata.ErrOvertaken) {
			b.end(p, err)
		}
	}
	o.release(true)
}

// release ends the reservation of the offer's polls, so that all their queues can serve them again. mayHave says
// that the queue may have more jobs.
func (o *Offer) release(mayHave bool) {
	o.queue.mayHave, o.queue.inFlight = o.queue.mayHave || mayHave, o.queue.inFlight-1
	touched := map[*Queue]bool{o.queue: true}
	for _, p := range o.polls {
		p.reserved = false
		if at, asks := p.places[o.queue]; asks {
			at.asked = true
			p.places[o.queue] = at
		}
		for q := range p.places {
			touched[q] = true
		}
	}
	for q := range touched {
		q.changed()
	}
}
