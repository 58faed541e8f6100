package breaker

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/blame"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Limits says which jobs Redis must pass over for a taker.
type Limits struct {
	Kinds   map[string]map[string]int // by queue, as store.Fetch takes them; nil if there are none
	For     time.Duration             // they hold at most so long
	Changed context.Context           // it ends if those of a pull worker change sooner
}

// Limits returns the present limits of a taker.
func (s *Set) Limits(worker string) (l Limits) {
	if worker == "" && !s.inUse.Load() {
		return l
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	t := s.taker(worker)
	if t == nil || len(s.watched) == 0 {
		return l
	}
	l.For, l.Changed = compareFor, s.changed
	for kind := range s.watched {
		b := t.breakers[kind]
		if host := s.takers[t.host]; b == nil && host != nil && host.breakers[kind] != nil {
			b = s.breaker(worker, kind) // a new process inherits before its first job
		}
		if b != nil {
			l.add(s.now(), s.acting(b))
		}
	}
	return l
}

func (l *Limits) add(now blame.Millis, b *breaker) {
	for queue, v := range b.verdicts {
		if !v.isKnown {
			continue
		}
		if leaves := v.Leaves(now, &b.row); leaves == blame.LeavesAll {
			l.set(queue, store.AtRisk(b.kind, ""), 0)
		} else if leaves == blame.LeavesOwn {
			l.set(queue, store.AtRisk(b.kind, b.id), 0)
		}
		if v.IsOpen(now, &b.row) {
			room, until := b.probes.Room(now, &b.row)
			if l.set(queue, b.kind, room); until != 0 {
				l.For = min(l.For, time.Duration(until-now)*time.Millisecond)
			}
		}
	}
}

func (l *Limits) set(queue, label string, most int) {
	if l.Kinds == nil {
		l.Kinds = map[string]map[string]int{}
	}
	if l.Kinds[queue] == nil {
		l.Kinds[queue] = map[string]int{}
	}
	l.Kinds[queue][label] = most
}

// Passed notes that a request has passed over jobs of some kinds. Their limits are still needed then.
func (s *Set) Passed(queue string, kinds []string) {
	if len(kinds) == 0 || !s.inUse.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, kind := range kinds {
		for b := range s.watched[kind] {
			if v := b.verdicts[queue]; v != nil && v.isPresent {
				v.neededAt = time.Now()
			}
		}
	}
}

// Admit reports whether a claimed job may start. If so, the caller calls End later. If not, it hands
// the job back. Admit may wait for a comparison, at most for waitTimeout.
func (s *Set) Admit(c *store.Claim) bool {
	job := store.RiskOf(c)
	if !job.IsAtRisk() && !s.inUse.Load() {
		return true
	}
	admitted, mustCompare := s.admit(c, job, false)
	if mustCompare {
		ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
		defer cancel()
		s.exchange(ctx, c.Kind)
		admitted, _ = s.admit(c, job, true)
	}
	return admitted
}

func (s *Set) admit(c *store.Claim, job blame.Job, hasCompared bool) (admitted, mustCompare bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	b := s.breakerOf(c)
	if b == nil {
		return true, false
	}
	if b = s.acting(b); b.row.Points < blame.DoubtfulFrom && !job.IsAtRisk() {
		return true, false
	}
	switch now, v := s.now(), s.need(b, c.Queue); {
	case !hasCompared && b.isOutdated(v):
		return false, true
	case !v.isKnown:
		return true, false
	case v.Leaves(now, &b.row).Covers(job, b.id):
		return false, false
	case !v.IsOpen(now, &b.row):
		return true, false
	case b.probes.Start(now, &b.row):
		s.probes[c] = probe{b, now}
		s.noteChange(b)
		return true, false
	}
	return false, false
}

// isOutdated reports that there was no comparison yet, or that the row has reached the threshold of
// the last one. After an error only the next round asks again.
func (b *breaker) isOutdated(v *verdict) bool {
	return !v.hasFailed && (!v.isKnown || b.row.Since == 0 && v.IsBehind(&b.row))
}

// End notes that an admitted job no longer runs, however it has ended. It may be repeated.
func (s *Set) End(c *store.Claim) {
	if !s.inUse.Load() {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if p, found := s.probes[c]; found {
		delete(s.probes, c)
		p.breaker.probes.End(p.start)
		s.noteChange(p.breaker)
	}
}
