package slots

import "github.com/kelpiehq/kelpie/queue"

// Share is what a queue can count on while it has jobs.
type Share struct {
	Slots   float64 // 0 if it gets none
	Workers int     // of the node
}

// AllowsAhead reports whether jobs may be claimed before their slots are free.
func (p *Pool) AllowsAhead() bool { return !p.noAhead }

// ShareOf returns the share of a queue, for the decision how many jobs it takes ahead.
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

// LimitedKinds returns the kinds that have a limit on this node. Their jobs must not be taken ahead.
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

// AwaitAhead notes that a queue has asked only for jobs ahead. Until its Commit it could not use a
// slot, so the jobs that others have taken ahead may borrow its share, except in strict order.
func (p *Pool) AwaitAhead(s *Queue) {
	p.mu.Lock()
	defer p.mu.Unlock()
	s.awaitsAhead = true
	p.offer()
}

// SetAhead notes whether jobs that a queue has taken ahead wait for slots.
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

// StartAhead gives the free slots of a queue to the first of the jobs that it has taken ahead, and
// returns their number. Each of them must Release its slot. mustReturn says that the others cannot
// count on a slot any more.
func (p *Pool) StartAhead(s *Queue, jobs []*queue.Claim) (started int, mustReturn bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	d := p.demandFor(true)
	if p.shut() {
		return 0, true
	}
	for room := min(p.room(s, d), len(jobs)); started < room; started++ {
		kind := jobs[started].Kind
		if k := p.kinds[kind]; k != nil {
			if mustReturn = k.free() <= 0; mustReturn { // the limit is new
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
