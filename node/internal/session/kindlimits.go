package session

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/slots"
)

// A request for jobs can tell Redis to claim only so many jobs of a kind, or none. Redis then skips ("passes over")
// the other jobs of that kind, and they keep their place in the queue. This file combines the three sources of such
// limits: Config.KindMax, kinds for which the node has no handler, and circuit breakers. It also interprets the
// list of skipped kinds in the reply.

// kindLimits returns the limits by kind for a request that has reserved the slots r. The node of "kelpie dev" lists
// all kinds for which it has a handler, and excludes all others.
func (f *fetcher) kindLimits(r slots.Reservation) map[string]int {
	for _, c := range f.jobs.foreign.renew(f.redis, f.queue, time.Now()) {
		f.jobs.reportUnserved(c)
	}
	limits := f.jobs.foreign.exclude(r.Limited())
	if !f.ownKindsOnly {
		return f.withBreakers(limits)
	}
	own := map[string]int{jobdata.AnyKind: 0}
	for kind := range f.handlers.All() {
		own[kind] = r.Slots
		if few, limited := limits[kind]; limited {
			own[kind] = few
		}
	}
	return f.withBreakers(own)
}

// othersTakeAll reports whether a request has skipped some kinds, and this node has a handler for none of them. The
// node of "kelpie dev" also logs the kinds that no pull worker takes, because their names may be misspelt.
func (f *fetcher) othersTakeAll(kinds []string) bool {
	foreign, now := &f.jobs.foreign, time.Now()
	for _, kind := range kinds {
		if !f.ownKindsOnly || f.handlers.Of(kind) != nil || foreign.kinds[kind] != nil {
			continue
		}
		foreign.remember(kind, &foreignKind{isTaken: true, until: now.Add(announceEvery)})
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		pulled, err := store.Of(f.redis.Data).IsPulled(ctx, f.queue, kind)
		cancel()
		if !pulled && err == nil {
			f.metrics.NoteUnknown(f.queue, kind, now)
			f.limiter.Do("unserved in "+f.queue, func() {
				f.log.Info().Str("kind", kind).Msg("jobs of this kind wait for a worker")
			})
		}
	}
	return foreign.hasAll(kinds)
}

// withBreakers adds the limits of the node's own breakers to those of a request.
func (f *fetcher) withBreakers(limits map[string]int) map[string]int {
	all := f.breakers.Limits("", nil).Kinds[f.queue]
	if all == nil {
		return limits
	}
	for kind, most := range limits {
		if other, found := all[kind]; !found || most < other {
			all[kind] = most
		}
	}
	return all
}

// waitingKinds returns the kinds that a request has skipped, in the form that slots.Pool.Commit needs. got lists
// the kinds of the claimed jobs.
//
// The pool triggers a new request as soon as a skipped kind is below its KindMax. If the kind was below that limit
// already, a breaker has caused the skip, and a new request would be useless. So such a kind is replaced by a name
// that the pool does not know.
func (r *request) waitingKinds(got []string) []string {
	kinds := slices.Clone(r.reply.Passed)
	for i, kind := range kinds {
		if r.reservation.Kinds[kind] > 0 && !slices.Contains(got, kind) {
			kinds[i] = jobrun.AtRisk(kind, "")
		}
	}
	return kinds
}

// takers returns the names of the pull workers for which a request claims jobs, or the single name "" if it claims
// for the node's own handlers.
func (r *request) takers() iter.Seq[string] {
	if r.offer == nil {
		return slices.Values([]string{""})
	}
	return r.offer.Workers
}

// leavesJobs reports whether a request may have skipped jobs because a breaker leaves them to healthier nodes. The
// node then does not count as stuck, although jobs wait.
func (r *request) leavesJobs(node string) bool {
	return slices.ContainsFunc(r.reply.Passed, func(kind string) bool { return jobrun.LeavesAtRisk(r.exchange.Kinds, kind, blame.Taker(node)) })
}
