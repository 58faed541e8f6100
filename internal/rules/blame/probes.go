package blame

// Probes are the jobs that a taker tries while it is behind. After a pause it tries one. Once its
// probes have run twice as long as its last miss, and at least a second, it may start as many again.
// So a healthy taker with long jobs need not wait for a completion to fill its workers.
type Probes struct {
	after   Millis // the Streak.PausedAt that they follow
	running int
	room    int    // how many may start before next
	next    Millis // when there is more room
}

// Room returns how many jobs may start now, and when that changes by itself. until is 0 for never.
func (p *Probes) Room(now Millis, r *Streak) (jobs int, until Millis) {
	switch end := r.PausedAt + r.Pause; {
	case now < end:
		return 0, end
	case p.after != r.PausedAt || p.running == 0:
		return 1, 0
	case now < p.next:
		return p.room, p.next
	}
	return p.running, 0
}

// Start counts a probe if there is room for it.
func (p *Probes) Start(now Millis, r *Streak) bool {
	room, _ := p.Room(now, r)
	if room == 0 {
		return false
	}
	if p.after != r.PausedAt {
		*p = Probes{after: r.PausedAt}
	}
	p.running++
	p.room, p.next = room-1, now+max(second, 2*r.Took)
	return true
}

// End notes the end of a probe that began at start. It may have shown nothing, as when it snoozed.
func (p *Probes) End(start Millis) {
	if start >= p.after && p.running > 0 {
		p.running--
	}
}
