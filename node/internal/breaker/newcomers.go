package breaker

import (
	"github.com/kelpiehq/kelpie/internal/rules/blame"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/node/internal/waits"
)

// A program that crashes may come back under a new name each time, for example because its process id is part of
// the name. No single name would then collect enough failures to open a breaker. So the takers (nodes and pull
// workers) that start after a crash share one streak, or count of failures: blame.Newcomers. From 10 points on,
// which are two crashes, their breakers go by that streak in place of their own streaks. It ends when one of them
// completes a job.
//
// The sweeper adds the crashes of nodes to that streak, and this file adds the crashes of pull workers. All
// functions here require that the caller holds mu.

// crash is the crash of a pull worker that is not known to be a newcomer. Whether it counts for the shared streak
// is decided after the next read from Redis, because another node may have just begun that streak.
type crash struct {
	of   *breaker
	miss blame.Miss
}

// countCrash counts the crash of a pull worker. It is called for each job that the worker held, but counts the
// crash only once.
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

// addCrash adds the crash that countCrash has kept to the shared streak, if it belongs there. The caller has just
// merged that streak with its copy in Redis.
func (s *Set) addCrash(shared *breaker) {
	c := shared.crash
	shared.crash = nil
	if c == nil {
		return
	}
	if shared.streak.Points == 0 {
		shared.beganBy = c.of
	}
	// The worker that began the streak counts too, because it can survive several crashes before it is replaced.
	if shared.streak.Counts(c.of.id) || shared.beganBy == c.of {
		s.miss(shared, c.miss)
	}
}

// acting returns the breaker that decides for the taker of b: the newcomers' shared breaker, or else b itself. If
// the taker is new, acting first makes it a member of the newcomers.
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
	if b.seenAt.After(shared.memberSeenAt) {
		shared.memberSeenAt = b.seenAt
	}
	return shared
}

// seemsNew reports whether a taker started after the newcomers' streak began, and has not joined that streak yet.
func (s *Set) seemsNew(b *breaker) bool {
	shared := s.newcomers.breakers[b.kind]
	if shared == nil || shared.streak.Points == 0 || b.hasJoined || b.goodStart != 0 {
		return false
	}
	hasKeptItsName := b.streak.Points > 0 && b.streak.Began < b.bornAt && b.worker == ""
	return b.bornAt > shared.streak.Began && !hasKeptItsName
}

// completeAsNewcomer is called when a taker has completed a job. It ends the shared streak if the taker started
// after the streak began, is a member of it, or has caused all its crashes.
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

// watchNewcomers adopts the crashes that other nodes have added to the shared streak in Redis. New takers that are
// being compared join that streak at once, because their next job may crash them.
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
