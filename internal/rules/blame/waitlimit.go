package blame

import (
	"cmp"
	"math"
)

const (
	secondOpinionFor = 5 * second
	stillAfter       = 30 * second // without a completion, the others may be unable to take a job

	admitWithin = second      // of its claim, a job is started or handed back
	hiddenFor   = second      // so long the jobs that come before them may hide the jobs that a taker leaves
	asksWithin  = 15 * second // a taker with a free slot asks again
)

// Failures has the times at which a taker last failed three different jobs, of any kinds. Crashes and discards do not count.
type Failures [3]Millis

// Add notes an error or a timeout of a job that has not missed on this taker before.
func (f *Failures) Add(now Millis) { *f = Failures{f[1], f[2], now} }

func (f *Failures) areSeveral(now Millis) bool { return isWithin(now, f[0], missesKept) }

// Patience bounds how long a taker leaves jobs at risk. That another taker exists does not mean that
// it will start them.
//
//   - A good taker waits secondOpinionFor, and then takes them all.
//   - A doubtful one waits for as long as it has been missing, and at least stillAfter. Each completion
//     elsewhere starts that time again. It then tries one job. So if it is sick, it tries ever fewer.
//   - After several Failures, both first wait for the jobs of the queue that good takers were running.
//     A taker that fails half of its jobs, or many kinds, is never doubtful, and would else kill healthy jobs.
type Patience struct {
	began, notedAt Millis // the first and the last request of this wait
	countsFrom     Millis
	isWary         bool   // it had several failures in this wait. It cannot fail what it leaves, so that must not lapse
	overUntil      Millis // it leaves no job until then
}

// Request says what a request for jobs has shown.
type Request struct {
	HasMet   bool // it has left or claimed jobs at risk
	IsFilled bool // it has got all the jobs that it wanted, so it may have stopped before those at risk
}

// Note is called after each request for jobs. It reports that the patience has just ended.
func (p *Patience) Note(now Millis, q Request, r *Streak, f *Failures, v Verdict) (hasEnded bool) {
	if !q.HasMet {
		if !q.IsFilled || now-p.notedAt > hiddenFor {
			*p = Patience{overUntil: min(p.overUntil, now+admitWithin)}
		}
		return false
	}
	p.notedAt = now
	if p.IsOver(now) {
		return false
	}
	p.began, p.countsFrom = cmp.Or(p.began, now), cmp.Or(p.countsFrom, now)
	p.isWary = p.isWary || f.areSeveral(now)
	if p.isWary && v.goodSince != 0 && v.goodSince <= p.began {
		p.countsFrom = now
	}
	end := p.countsFrom + secondOpinionFor
	if r.IsDoubtful() {
		end = max(p.countsFrom, v.LastEnd) + max(stillAfter, r.MissedAt-r.Began)
	}
	if now >= end {
		p.countsFrom, p.overUntil = 0, math.MaxInt64 // however late the next request comes
	}
	return now >= end
}

// IsOver reports that the taker leaves no job now.
func (p *Patience) IsOver(now Millis) bool { return now < p.overUntil }

// Take reports whether the taker starts a job that it would leave.
func (p *Patience) Take(now Millis, r *Streak) bool {
	isOver := p.IsOver(now)
	if r.IsDoubtful() {
		p.overUntil = 0
	}
	return isOver
}

// NeedsActivity reports that the end of the wait depends on the jobs that others run.
func (p *Patience) NeedsActivity(now Millis) bool { return p.isWary && p.LeavesSince(now) != 0 }

// LeavesSince returns since when the taker has been leaving jobs although it has a free slot, or 0.
func (p *Patience) LeavesSince(now Millis) Millis {
	if now-p.notedAt > asksWithin {
		return 0
	}
	return p.began
}
