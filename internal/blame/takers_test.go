package blame

import (
	"cmp"
	"slices"
)

// This file gives the takers of the simulation the delays of a real node: rows are shared and
// compared each second, completions are reported every 10 s, and hangs are looked for every 5 s.

const maxKinds = 30

type simTaker struct {
	name      Taker
	fault     string
	running   []*simJob
	isDown    bool
	lostSlots int
	looksAt   Millis
	kinds     [maxKinds]simBreaker

	namedAt, namedForHangAt Millis
}

type simBreaker struct {
	row, shared Row
	probes      Probes
	verdict     Verdict
	hang        Hang
	runs        Runs // of this taker

	askedAt, reportsAt Millis
	hasRound           bool
}

func (s *simulation) compare(t *simTaker, kind int) *simBreaker {
	b := &t.kinds[kind]
	if b.askedAt != 0 && s.now-b.askedAt < second && (b.row.Since != 0 || !b.verdict.IsBehind(&b.row)) {
		return b
	}
	others := make([]Row, 0, 9)
	for _, other := range s.takers {
		if other != t {
			others = append(others, other.kinds[kind].shared)
			others[len(others)-1].ViewedAt = s.now
		}
	}
	b.row.ViewedAt = s.now
	b.row.Forget(s.now)
	b.verdict, b.askedAt = Compare(s.now, others, false), s.now
	b.row.SetBehind(s.now, b.verdict.IsBehind(&b.row), s.reported[kind].NewestStart)
	if b.share(); b.row.IsNamed(s.now) && b.verdict.Good > 0 {
		t.namedAt = cmp.Or(t.namedAt, s.now)
	}
	return b
}

func (b *simBreaker) share() {
	if b.row.IsWorthSharing() || b.shared.IsWorthSharing() {
		b.shared = b.row
	}
}

func (s *simulation) planRound(t *simTaker, kind int) {
	b := &t.kinds[kind]
	if b.hasRound || s.isOff {
		return
	}
	b.hasRound = true
	s.after(second, func() {
		b.hasRound = false
		if b.share(); b.row.Points >= DoubtfulFrom && s.now-b.row.MissedAt < minute {
			s.compare(t, kind)
			s.planRound(t, kind)
		}
	})
}

func (s *simulation) mayTake(t *simTaker, j *simJob) bool {
	if t.kinds[j.kind].row.Points < DoubtfulFrom && !j.IsAtRisk() {
		return true
	}
	b := s.compare(t, j.kind)
	if room, _ := b.probes.Room(s.now, &b.row); room == 0 && b.verdict.IsOpen(s.now, &b.row) {
		return false
	}
	return !b.verdict.Leaves(s.now, &b.row).Covers(j.Job, t.name)
}

func (s *simulation) started(t *simTaker, j *simJob) {
	if b := &t.kinds[j.kind]; b.verdict.IsOpen(s.now, &b.row) {
		b.probes.Start(s.now, &b.row)
	}
}

func (s *simulation) missed(t *simTaker, jobs []*simJob, points int) {
	var counted [maxKinds]bool
	for _, j := range jobs {
		j.missedAt, j.MissedOn = s.now, append(j.MissedOn, t.name)
		if b := &t.kinds[j.kind]; !counted[j.kind] && !s.isOff {
			counted[j.kind], b.row.ViewedAt = true, s.now
			b.row.Miss(s.now, Miss{Points: points, Took: s.now - j.start, IsCrash: points == CrashPoints && s.now-j.start != timeout})
			b.probes.End(j.start)
			if s.planRound(t, j.kind); b.row.IsDoubtful() {
				s.compare(t, j.kind)
			}
		}
	}
}

func (s *simulation) completed(t *simTaker, j *simJob) {
	b := &t.kinds[j.kind]
	if b.row.Points > 0 {
		b.row.Complete(s.now)
		s.planRound(t, j.kind)
	}
	b.runs = Runs{max(b.runs.NewestStart, j.start), s.now, max(b.runs.Longest, j.time)}
	if s.now < b.reportsAt || s.isOff {
		return
	}
	if b.reportsAt += 10 * second; b.reportsAt <= s.now {
		b.reportsAt = s.now + second
	}
	s.after(b.reportsAt-s.now, func() {
		all := &s.reported[j.kind]
		*all = Runs{max(all.NewestStart, b.runs.NewestStart), max(all.LastEnd, b.runs.LastEnd), max(all.Longest, b.runs.Longest)}
	})
}

func (s *simulation) findHangs() {
	s.after(max(5*second, s.now/50), s.findHangs)
	for _, t := range s.takers {
		b, runs := &t.kinds[0], s.reported[0] // no taker with 30 kinds hangs
		b.hang.Starts, b.hang.GoodStart = nil, b.runs.NewestStart
		for _, j := range t.running {
			if j.kind == 0 && j.start > b.hang.GoodStart && runs.IsOverdue(s.now-j.start) {
				b.hang.Starts = append(b.hang.Starts, j.start)
			}
		}
		slices.Sort(b.hang.Starts)
		b.row.Overdue, b.hang.HoldsLimit = len(b.hang.Starts), s.limit > 0 && len(b.hang.Starts) >= s.limit
		if b.share(); b.row.Overdue >= HangFrom || b.hang.HoldsLimit {
			s.compare(t, 0)
		}
		if b.hang.IsNamed(s.now, &b.row, b.verdict, runs) {
			t.namedForHangAt = cmp.Or(t.namedForHangAt, s.now)
		}
	}
}
