package session

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/node/internal/slots"
)

// kindLimits returns how many jobs of some kinds a request may claim. The node of "kelpie dev"
// names all its kinds, and excludes the rest.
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

// othersTakeAll reports that a request has passed over kinds, and that all are left to others. The
// node of "kelpie dev" reports those that no pull worker takes, since their name may be misspelt.
func (f *fetcher) othersTakeAll(kinds []string) bool {
	foreign, now := &f.jobs.foreign, time.Now()
	for _, kind := range kinds {
		if !f.ownKindsOnly || f.handlers.Of(kind) != nil || foreign.kinds[kind] != nil {
			continue
		}
		foreign.remember(kind, &foreignKind{isTaken: true, until: now.Add(announceEvery)})
		ctx, cancel := context.WithTimeout(context.Background(), time.Second)
		pulled, err := f.redis.Data.Store().IsPulled(ctx, f.queue, kind)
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
	all := f.breakers.Limits("").Kinds[f.queue]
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

// waitingKinds returns the kinds that a request has passed over, as the pool needs them. The pool asks
// again as soon as a kind is below its KindMax. A kind that was below it anyway was left by a
// breaker, and gets a name that the pool does not know.
func (r *request) waitingKinds(got []string) []string {
	kinds := slices.Clone(r.reply.Passed)
	for i, kind := range kinds {
		if r.reservation.Kinds[kind] > 0 && !slices.Contains(got, kind) {
			kinds[i] = jobrun.AtRisk(kind, "")
		}
	}
	return kinds
}

// takers returns the pull workers for whose free slots a request asks, or "" for the node itself.
func (r *request) takers() iter.Seq[string] {
	if r.offer == nil {
		return slices.Values([]string{""})
	}
	return r.offer.Workers
}

// leavesJobs reports that a request may have left jobs at risk to others. Such a node is not stalled.
func (r *request) leavesJobs(node string) bool {
	return slices.ContainsFunc(r.reply.Passed, func(kind string) bool { return jobrun.LeavesAtRisk(r.exchange.Kinds, kind, blame.Taker(node)) })
}
