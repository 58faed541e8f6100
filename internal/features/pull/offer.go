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

// Offer is one request for jobs on behalf of some polls. It must end with Deliver or Fail.
type Offer struct {
	Want  int            // for free slots
	Kinds map[string]int // as jobrun.Fetch takes them

	Ahead    int      // further jobs, which will wait in the workers
	NotAhead []string // kinds that must not wait

	Terms *store.ClaimTerms // nil unless all polls want durable leases

	Suspects jobrun.Room // one at most
	Taker    string      // the worker that gets it

	// Rest returns the pause after a reply that has only other kinds, given that of a single node.
	// The caller may replace it before Deliver. It must not call the board.
	Rest func(alone time.Duration) time.Duration

	taker *poll
	queue *Queue
	group *group
	polls []*poll
	ahead []*poll // those of polls that may get jobs ahead
}

// Offer reserves polls for a request of up to most jobs. It returns nil if none is due.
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

// needsSlot reports that jobs of the queue wait for a free slot. Its workers then get no jobs ahead
// from other queues, or they would never have one. The caller holds mu.
func (q *Queue) needsSlot() bool { return q.needSlot }

// askAhead adds what the polls want beyond their slots. A job with one attempt must not wait, and
// neither must one of a kind whose circuit breaker is open.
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

// Deliver spreads claims evenly over the polls. They are those of the reply that can run. It
// calls start for each before the worker gets it, and returns those for which no poll is left.
// A suspect goes to the poll of Taker, which gets nothing else. All free slots are filled before
// a poll gets a job ahead.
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

// answer ends the polls that have jobs or have seen all their queues. The caller holds mu.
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
	// Jobs of other kinds keep the wake token there, so only a pause helps.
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

// Fail ends an offer whose request failed. Polls that only look get the error. The others go on
// waiting.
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

// release gives the polls that are still open back to all their queues.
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
