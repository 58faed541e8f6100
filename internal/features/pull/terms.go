package pull

import (
	"slices"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Grant is what a claim is leased with.
type Grant struct {
	*Request
	HasTerms bool // Redis has stored the terms of this request with the claim
}

// planTerms lets the request store the terms of durable leases. For that it predicts which poll
// Deliver will choose for each claim. If that is wrong, the node must store the terms in a further
// call. An ordinary lease must have no terms, so all polls must be durable. The caller holds mu.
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

// inTurns returns count indexes of shares, in rounds. Each comes at most as often as its share says.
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

// grant returns the Grant of the claim with this index in the reply, which goes to p.
func (o *Offer) grant(index int, p *poll) Grant {
	isPlanned := o.Terms != nil && index < len(o.Terms.Order) && o.polls[o.Terms.Order[index]] == p
	return Grant{&p.Request, isPlanned}
}
