package blame

import (
	"cmp"
	"math"
)

// A taker (a node or a pull worker) leaves a job at risk to others if they are more likely to complete it. A job is
// at risk if it has crashed, or is down to its last attempt. But the others may be busy, and without a limit the
// job could wait forever beside a free worker.
//
// Suppose that a job with 3 attempts has failed twice on vm3, which is otherwise healthy. If no other taker starts
// the job within 5 s, vm3 runs the last attempt itself. A taker that fails many jobs waits longer. The type
// Patience measures this wait.

const (
	secondOpinionFor = 5 * second  // how long a healthy taker leaves jobs to others
	stillAfter       = 30 * second // after this time without a completion, the others may be unable to take a job

	admitWithin = second      // a job is started or handed back within this time of its claim
	hiddenFor   = second      // how long earlier jobs in the queue may hide the jobs that a taker leaves
	asksWithin  = 15 * second // a taker with a free slot asks for jobs again within this time
)

// Failures holds the times at which a taker last failed three different jobs, of any kinds. Crashes and discards do
// not count.
type Failures [3]Millis

// Add notes an error or a timeout of a job that has not missed on this taker before.
func (f *Failures) Add(now Millis) { *f = Failures{f[1], f[2], now} }

// areSeveral reports whether the taker has failed three different jobs within the last hour.
func (f *Failures) areSeveral(now Millis) bool { return isWithin(now, f[0], missesKept) }

// Patience limits how long a taker leaves jobs at risk to others.
//
//   - A good (healthy) taker waits 5 s (secondOpinionFor), and then takes all of these jobs.
//   - A doubtful taker, which has many misses (failed attempts) in a row, waits as long as that streak of misses
//     has lasted, and at least 30 s (stillAfter). Each completion on another taker restarts that wait. It then
//     tries one job. So a broken taker tries fewer and fewer jobs, because its streak keeps growing.
//   - If the taker has failed three different jobs within an hour (Failures), its wait begins only after good
//     takers have finished the jobs of the queue that they were already running. This covers a taker that fails
//     half of its jobs, or spreads its failures over many kinds. Such a taker never becomes doubtful, and would
//     otherwise make healthy jobs dead.
type Patience struct {
	began, notedAt Millis // the first and the last request of this wait
	countsFrom     Millis
	// isWary is set after several Failures. It stays set for this wait, because a taker cannot fail jobs that it leaves.
	isWary    bool
	overUntil Millis // the wait is over, and it leaves no job until this time
}

// Request says what a request for jobs has shown.
type Request struct {
	HasMet   bool // the request has left or claimed jobs at risk
	IsFilled bool // it got all the jobs that it wanted, so it may not have reached the jobs at risk
}

// Note must be called after each request for jobs. It starts the wait when a request meets jobs at risk, and
// forgets the wait when they are gone. It reports whether the wait has just run out.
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
		p.countsFrom, p.overUntil = 0, math.MaxInt64 // no time limit, because the next request may come late
	}
	return now >= end
}

// IsOver reports that the wait has run out, so that the taker currently leaves no job to others.
func (p *Patience) IsOver(now Millis) bool { return now < p.overUntil }

// Take reports whether the taker may start a job that it would otherwise leave to others. A doubtful taker may
// start only one such job, and must then wait again.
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
