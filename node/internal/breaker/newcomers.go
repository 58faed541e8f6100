package breaker

import (
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// This file applies the row of blame.Newcomers. The sweeper adds the crashes of nodes to it, and a
// Set those of pull workers. The caller holds mu.

// crash is that of a worker that is not known to be a newcomer. Whether it counts depends on the row
// in Redis, which another node may have just begun.
type crash struct {
	of   *breaker
	miss blame.Miss
}

// countCrash counts one crash, however many jobs the worker has held.
func (s *Set) countCrash(b *breaker, m blame.Miss) {
	now := s.now()
	if start := now - m.Took; start < b.crashedAt || b.row.HasCrashedSince(start) {
		return
	}
	b.crashedAt = now
	acting := s.acting(b)
	s.miss(acting, m)
	switch shared := s.breaker(s.newcomers, b.kind); {
	case shared == nil || shared == acting:
	case shared.row.Has(b.id):
		s.miss(shared, m)
	default:
		shared.crash = &crash{b, m}
		s.watch(shared)
		waits.Notify(s.urgent)
	}
}

// addCrash decides about the crash that the newcomers' breaker has kept. Its row was just merged.
func (s *Set) addCrash(shared *breaker) {
	c := shared.crash
	shared.crash = nil
	if c == nil {
		return
	}
	if shared.row.Points == 0 {
		shared.beganBy = c.of
	}
	if shared.row.Counts(c.of.id) || shared.beganBy == c.of { // a worker can outlive its crashes, and then be replaced
		s.miss(shared, c.miss)
	}
}

// acting returns the breaker that decides for b. It first lets a newcomer join.
func (s *Set) acting(b *breaker) *breaker {
	shared := s.newcomers.breakers[b.kind]
	if shared == nil || shared == b || shared.row.Points == 0 {
		return b
	}
	if b.hasKnownAge() && s.seemsNew(b) {
		b.hasJoined = true
		shared.row.Join(b.id)
	}
	if !shared.row.DecidesFor(b.id) {
		return b
	}
	if b.seenAt.After(shared.seenAt) {
		shared.seenAt = b.seenAt
	}
	return shared
}

// seemsNew reports that a taker has started after the newcomers' row began, and has yet to join it.
func (s *Set) seemsNew(b *breaker) bool {
	shared := s.newcomers.breakers[b.kind]
	if shared == nil || shared.row.Points == 0 || b.hasJoined || b.goodStart != 0 {
		return false
	}
	hasKeptItsName := b.row.Points > 0 && b.row.Began < b.bornAt && b.worker == ""
	return b.bornAt > shared.row.Began && !hasKeptItsName
}

// completeAsNewcomer ends the shared row if the taker has started after it began, or has had all its crashes.
func (s *Set) completeAsNewcomer(b *breaker) {
	shared := s.newcomers.breakers[b.kind]
	if shared == nil {
		return
	}
	isAlone := shared.beganBy == b && len(shared.row.Members) == 0
	if b.bornAt > shared.row.Began || shared.row.Has(b.id) || isAlone {
		shared.beganBy = nil
		s.complete(shared)
	}
}

// watchNewcomers picks up the crashes that others have counted. The takers that are being compared
// join at once, since their next job may crash them.
func (s *Set) watchNewcomers(kind string, rows store.Rows) {
	if rows[blame.Newcomers].Points == 0 {
		return
	}
	shared := s.breaker(s.newcomers, kind)
	if shared == nil {
		return
	}
	s.watch(shared)
	s.merge(shared, rows)
	for b := range s.watched[kind] {
		if b == shared || s.acting(b) != shared {
			continue
		}
		for name := range b.verdicts {
			s.need(shared, name)
		}
	}
}
