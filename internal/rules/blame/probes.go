package blame

// Probes limits the jobs that a taker (a node or a pull worker) starts while its circuit breaker is open. The taker
// has failed far more often than the others, so it pauses the kind. But it can only show that it works again by
// completing a job, so after each pause it tries one job, which is called a probe.
//
// With long jobs, a taker that has recovered would leave its other workers idle until that probe completes. So the
// number of probes doubles while none of them fails. Suppose that the taker's last failed attempt took 2 s. If the
// probe is still running after 4 s, a second probe may start, after 4 more seconds two more, and so on. The
// interval is twice the duration of that last attempt, and at least a second.
type Probes struct {
	after   Millis // the Streak.PausedAt of the pause that these probes follow
	running int
	room    int    // how many more probes may start before the time next
	next    Millis // when the number of probes may double again
}

// Room returns how many jobs may start now. until is the time at which that number changes even if nothing else
// happens, or 0 if there is no such time.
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

// Start reports whether a probe may start now, and counts it if so.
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

// End notes the end of a probe that began at start. That makes room for another probe if this one has neither
// completed nor failed, for example because it snoozed.
func (p *Probes) End(start Millis) {
	if start >= p.after && p.running > 0 {
		p.running--
	}
}
