package slots

import (
	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// If Redis is far away and handlers are short, a queue prefetches jobs: it claims them "ahead", before it has slots
// for them. Those jobs still must not take more than their queue's fair share of the node. So the fetcher asks the
// pool for that share when it decides how many jobs to prefetch, and asks again for a slot before it starts each of
// them.

// Share says how many slots a queue can expect while it has jobs.
type Share struct {
	Slots   float64 // 0 if the queue gets none
	Workers int     // all slots of the node
}

// AllowsAhead reports whether jobs may be claimed before their slots are free.
func (p *Pool) AllowsAhead() bool { return !p.noAhead }

// ShareOf returns the share of a queue, from which its fetcher computes how many jobs to prefetch.
func (p *Pool) ShareOf(s *Queue) Share {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.shut() || p.size == 0 {
		return Share{}
	}
	slots := float64(p.size)
	if p.strict && p.demand().first < s.at {
		slots = 0
	} else if !p.strict && s.hasBacklog {
		slots *= float64(s.weight) / float64(p.backlogWeight)
	}
	return Share{min(slots, float64(s.Limit())), p.size}
}

// LimitedKinds returns the kinds that have a limit on this node. Their jobs must not be prefetched.
func (p *Pool) LimitedKinds() (kinds []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for kind, k := range p.kinds {
		if k.max != unlimited {
			kinds = append(kinds, kind)
		}
	}
	return kinds
}

// AwaitAhead records that a queue's request only prefetches, and has reserved no slot. The queue cannot use a slot
// before its Commit. So the prefetched jobs of other queues may borrow its share meanwhile, except in strict order.
func (p *Pool) AwaitAhead(s *Queue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.awaitsAhead = true
	p.offer()
}

// SetAhead records whether a queue has prefetched jobs that wait for slots.
func (p *Pool) SetAhead(s *Queue, hasAhead bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.setAheadLocked(s, hasAhead)
}

func (p *Pool) setAheadLocked(s *Queue, hasAhead bool) {
	switch {
	case hasAhead && !s.hasAhead:
		p.join(s)
		s.hasAhead = true
		p.aheadQueues++
	case !hasAhead && s.hasAhead:
		s.hasAhead = false
		p.aheadQueues--
		p.offer() // others may use its share
	}
}

// StartAhead gives the slots that a queue may use now to the first of its prefetched jobs, and returns how many
// jobs got a slot. The caller must call Release for each of them. If mustReturn is true, the other jobs cannot
// expect a slot any more, and must be handed back.
func (p *Pool) StartAhead(s *Queue, jobs []*jobrun.Claim) (started int, mustReturn bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.demandFor(true)
	if p.shut() {
		return 0, true
	}
	for room := min(p.room(s, d), len(jobs)); started < room; started++ {
		kind := jobs[started].Kind
		if k := p.kinds[kind]; k != nil {
			if mustReturn = k.free() <= 0; mustReturn { // the limit was set after the job was claimed
				break
			}
			k.used++
		}
		p.count(kind, 1)
	}
	if started > 0 {
		p.take(s, started)
		p.Starting(started)
	}
	p.setAheadLocked(s, started < len(jobs))
	return started, mustReturn
}
