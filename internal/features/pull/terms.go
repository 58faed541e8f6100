package pull

import (
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
)

// A durable lease lets a pull worker keep its job when the node that claimed the job dies. For that, Redis must
// know the terms of the lease before the worker gets the job: the worker's name, how long it may be silent, and the
// deadline. Storing the terms after the claim would cost a second call to Redis.
//
// So the node sends the terms with the claim, although it does not know yet how many jobs it will get. It sends the
// order in which it will deal them out. With two polls A and B that have 2 and 1 free slots, the order is A, B, A.
// If a job then goes to another poll, for example because A has ended meanwhile, the node stores that job's terms
// in a second call.

// Grant names the request of the worker to which a claimed job is leased.
type Grant struct {
	*Request
	HasTerms bool // Redis has stored the terms of this request with the claim
}

// planTerms sets o.Terms by predicting which poll Deliver will choose for each claim. It does nothing unless all
// polls of the offer want durable leases, because an ordinary lease must not have terms in Redis. The caller holds
// mu.
func (o *Offer) planTerms() {
	if slices.ContainsFunc(o.polls, func(p *poll) bool { return !p.Durable }) {
		return
	}
	shares := make([]int, len(o.polls))
	for i, p := range o.polls {
		shares[i] = p.slots()
	}
	order := inTurns(shares, o.Want)
	clear(shares)
	for _, p := range o.ahead {
		shares[slices.Index(o.polls, p)] = p.Ahead
	}
	order = append(order, inTurns(shares, o.Ahead)...)
	if end := slices.IndexFunc(order, func(i int) bool { return i >= store.MaxLessees }); end >= 0 {
		order = order[:end]
	}
	if len(order) == 0 {
		return
	}
	o.Terms = &store.ClaimTerms{Order: order, Late: LateStart}
	for _, p := range o.polls[:slices.Max(order)+1] {
		o.Terms.Lessees = append(o.Terms.Lessees, store.Lessee{Worker: p.Worker, Silence: p.Silence})
	}
}

// inTurns deals out up to count items in rounds, and returns the index of the receiver of each. Index i gets at
// most shares[i] items. For example, the shares 2 and 1 give 0, 1, 0.
func inTurns(shares []int, count int) []int {
	order := make([]int, 0, count)
	for round := range slices.Max(shares) {
		for i, share := range shares {
			if len(order) == count {
				return order
			}
			if round < share {
				order = append(order, i)
			}
		}
	}
	return order
}

// grant returns the Grant for the claim at this index of the reply, which goes to the poll p. HasTerms is set if
// planTerms predicted p.
func (o *Offer) grant(index int, p *poll) Grant {
	isPlanned := o.Terms != nil && index < len(o.Terms.Order) && o.polls[o.Terms.Order[index]] == p
	return Grant{&p.Request, isPlanned}
}
