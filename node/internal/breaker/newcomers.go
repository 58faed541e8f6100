package breaker

import (
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// This file applies the streak of blame.Newcomers. The sweeper adds the crashes of nodes to it, and a
// Set those of pull workers. The caller holds mu.

// crash is that of a worker that is not known to be a newcomer. Whether it counts depends on the streak
// in Redis, which another node may have just begun.
type crash struct {
	of   *breaker
	miss blame.Miss
}

// countCrash counts one crash, however many jobs the worker has held.
func (s *Set) countCrash(b *breaker, m blame.Miss) {
	now := s.now()
	if start := now - m.Took; start < b.crashedAt || b.streak.HasCrashedSince(start) {
		return
	}
	b.crashedAt = now
	acting := s.acting(b)
	s.miss(acting, m)
	switch shared := s.breaker(s.newcomers, b.kind); {
	case shared == nil || shared == acting:
	case shared.streak.Has(b.id):
		s.miss(shared, m)
	default:
		shared.crash = &crash{b, m}
		s.watch(shared)
		waits.Notify(s.urgent)
	}
}

// addCrash decides about the crash that the newcomers' breaker has kept. Its streak was just merged.
func (s *Set) addCrash(shared *breaker) {
	c := shared.crash
	shared.crash = nil
	if c == nil {
		return
	}
	if shared.streak.Points == 0 {
		shared.beganBy = c.of
	}
	if shared.streak.Counts(c.of.id) || shared.beganBy == c.of { // a worker can outlive its crashes, and then be replaced
		s.miss(shared, c.miss)
	}
}

// acting returns the breaker that decides for b. It first lets a newcomer join.
func (s *Set) acting(b *breaker) *breaker {
	shared := s.newcomers.breakers[b.kind]
	if shared == nil || shared == b || shared.streak.Points == 0 {
		return b
	}
	if b.hasKnownAge() && s.seemsNew(b) {
		b.hasJoined = true
		shared.streak.Join(b.id)
	}
	if !shared.streak.DecidesFor(b.id) {
		return b
	}
	if b.seenAt.After(shared.seenAt) {
		shared.seenAt = b.seenAt
	}
	return shared
}

// seemsNew reports that a taker has started after the newcomers' streak began, and has yet to join it.
func (s *Set) seemsNew(b *breaker) bool {
	shared := s.newcomers.breakers[b.kind]
	if shared == nil || shared.streak.Points == 0 || b.hasJoined || b.goodStart != 0 {
		return false
	}
	hasKeptItsName := b.streak.Points > 0 && b.streak.Began < b.bornAt && b.worker == ""
	return b.bornAt > shared.streak.Began && !hasKeptItsName
}

// completeAsNewcomer ends the shared streak if the taker has started after it began, or has had all its crashes.
func (s *Set) completeAsNewcomer(b *breaker) {
	shared := s.newcomers.breakers[b.kind]
	if shared == nil {
		return
	}
	isAlone := shared.beganBy == b && len(shared.streak.Members) == 0
	if b.bornAt > shared.streak.Began || shared.streak.Has(b.id) || isAlone {
		shared.beganBy = nil
		s.complete(shared)
	}
}

// watchNewcomers picks up the crashes that others have counted. The takers that are being compared
// join at once, since their next job may crash them.
func (s *Set) watchNewcomers(kind string, streaks breakerstore.Streaks) {
	if streaks[blame.Newcomers].Points == 0 {
		return
	}
	shared := s.breaker(s.newcomers, kind)
	if shared == nil {
		return
	}
	s.watch(shared)
	s.merge(shared, streaks)
	for b := range s.watched[kind] {
		if b == shared || s.acting(b) != shared {
			continue
		}
		for name := range b.verdicts {
			s.need(shared, name)
		}
	}
}
