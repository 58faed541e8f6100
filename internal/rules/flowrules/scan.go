package flowrules

import (
	"cmp"
	"slices"
)

// This file decides which jobs a pass handles, and when a flow gets its next pass. A pass is one unit of the
// sweeper's work on one flow.
//
// A queue announces the end of each job of a flow, but an announcement can be lost, and so can an enqueue. So
// the sweeper also scans: it compares all unfinished jobs of the flow with their queues, 500 in each pass. For
// example, the scan of a flow with 1,200 unfinished jobs takes three passes. A flow that only waits for its jobs
// needs no scans (sleep.go). After a failed call, a request of a user or a change in a blocked group, the flow is
// scanned soon, and the pauses between its scans then grow: 1 s, 2 s, 4 s and so on, up to a minute.
//
// A failed flow may wait for months until somebody retries it, and there may be very many such flows. So the pauses
// of a failed flow grow up to an hour, and then its scans end, unless it blocks a strict group. A request of a user
// or the end of one of its jobs gives the flow its next pass.

// PageJobs is the most new jobs that one pass enqueues, and also the most jobs that one pass scans.
const PageJobs = 500

// The pauses between two scans, in ms. The pause doubles after each scan, until ScanSoon resets it.
const (
	firstPause      = 1000
	maxPause        = 60 * 1000
	maxPauseIfEnded = 3600 * 1000

	// Scan.Pause has this value when two scans have ended since ScanSoon. The first of them may have been under way
	// already, so only the second is sure to have seen all jobs.
	pauseAfterEarlyScans = 4 * firstPause
)

// Scan is the progress of the current scan, which checks all unfinished jobs of a flow against their queues. A
// scan finds the jobs whose end was not announced, and the jobs that are missing.
type Scan struct {
	At       int64  `json:"at"`                 // when the next page is due
	Next     Number `json:"next,omitempty"`     // the first job of the next page; 0 between two scans
	Pause    int64  `json:"pause"`              // the pause that follows this scan
	Required bool   `json:"required,omitempty"` // the flow cannot end before a complete scan
	Missed   bool   `json:"missed,omitempty"`   // this scan could not reach a queue, so it is not complete
	Missing  int    `json:"missing,omitempty"`  // missing jobs that this scan could not enqueue on a full Redis
}

// Span is a range of job numbers. It includes From and excludes To.
type Span struct{ From, To Number }

// Unsent returns up to PageJobs jobs of started steps that no pass has taken to enqueue yet. The steps with the
// fewest such jobs come first, so that a large batch does not delay a small step.
func (f *Flow) Unsent() (page []Number) {
	var spans []Span
	for i, p := range f.Status.Steps {
		if p.StartedAt != 0 && p.Sent < p.Jobs {
			spans = append(spans, Span{NumberOf(i, p.Sent), NumberOf(i, p.Jobs)})
		}
	}
	slices.SortStableFunc(spans, func(a, b Span) int { return cmp.Compare(a.To-a.From, b.To-b.From) })
	for _, s := range spans {
		for n := s.From; n < s.To && len(page) < PageJobs; n++ {
			page = append(page, n)
		}
	}
	return page
}

// JustStarted returns the jobs of Unsent that the current pass may enqueue without first asking their queue
// about them. That saves a second pass for each step of a chain.
//
// A job qualifies if its step has started in this pass, and asking would tell nothing. So the step must not have
// had an earlier start that a retry took back (a deferred or rerun step), because its jobs may have been in the
// queue before, and it must have no group, in which a job could wait behind a dead job. A step whose jobs are
// changed by writes is left out too, because the caller reads the jobs from Redis, which does not contain these
// writes yet.
func (f *Flow) JustStarted(writes []Write) []Number {
	plain := map[int]bool{}
	for i, before := range f.Saved {
		startedNow := f.Status.Steps[i].StartedAt != 0 && before.StartedAt == 0
		isFirstStart := !before.Deferred && before.Rerun == nil
		if startedNow && isFirstStart && f.Plan.Steps[i].Group() == "" {
			plain[i] = true
		}
	}
	if len(plain) == 0 {
		return nil
	}
	for i := range writes {
		delete(plain, writes[i].Number.Step())
	}
	return slices.DeleteFunc(f.Unsent(), func(n Number) bool { return !plain[n.Step()] })
}

// ToScan returns the ranges of job numbers in which the caller finds the next page of the scan, with one range
// for each step. last is true if no step is left after these ranges.
//
// Steps share a page as long as their jobs that have not completed are sure to fit in it. The first range can
// contain more than a page, and the caller then takes only the first PageJobs jobs.
func (f *Flow) ToScan() (spans []Span, last bool) {
	open := 0
	for i, p := range f.Status.Steps {
		s := Span{max(NumberOf(i, 0), f.Scan.Next), NumberOf(i, p.Sent)}
		if s.From >= s.To || p.Completed == p.Jobs {
			continue
		}
		most := min(int(s.To-s.From), p.Jobs-p.Completed)
		if open > 0 && open+most > PageJobs {
			return spans, false
		}
		spans, open = append(spans, s), open+most
	}
	return spans, true
}

// PlanFirstScan gives a flow that has had no pass yet the longest pause, because nothing can have been lost so far.
func (f *Flow) PlanFirstScan(now int64) {
	if f.Scan.Pause == 0 {
		f.Scan.Pause, f.Scan.At = maxPause, now+maxPause
	}
}

// ScanSoon plans a scan within a second, and resets the pause between scans. A pass calls it when it may leave
// work undone that only a scan would find.
func (f *Flow) ScanSoon(now int64) {
	f.Scan.Pause, f.Scan.At = firstPause, min(f.Scan.At, now+firstPause)
}

// ScansSoon reports whether ScanSoon was called in this scan or the one before, so that another scan follows within
// a second or two.
func (f *Flow) ScansSoon() bool { return f.Scan.Pause < pauseAfterEarlyScans }

// EndScan is called after the last page of a scan, and plans the next scan. The pause doubles each time, up to
// a minute for a running flow and up to an hour for a flow that has ended. A required scan that could not reach
// a queue does not count, so the next scan is required too.
func (f *Flow) EndScan(now int64) {
	longest := int64(maxPause)
	if f.State != Running {
		longest = maxPauseIfEnded
	}
	pause := min(max(f.Scan.Pause, firstPause), longest)
	f.Missing = f.Scan.Missing
	f.Scan = Scan{At: now + pause, Pause: 2 * pause, Required: f.Scan.Required && f.Scan.Missed}
}

// isAtRest reports whether a failed flow needs no further scans: its scans have found nothing to do for so long
// that their pause has reached its limit. A flow that blocks a strict group is never at rest, because other jobs
// wait for that group, and only scans renew the flow's mark on the group (flowlook.lua).
func (f *Flow) isAtRest() bool {
	isBetweenScans := f.Scan.Next == 0
	return isBetweenScans && f.Scan.Pause > maxPauseIfEnded && f.Stop == Stop{}
}

// NextPass returns when the flow needs its next pass, even if none of its jobs ends: at once if it has jobs to
// enqueue, and otherwise for its next scan or its deletion. lacksRoom is true if the jobs must wait because
// Redis is full. The flow then tries again within a second.
func (f *Flow) NextPass(now int64, lacksRoom bool) int64 {
	if f.IsFinal() {
		return f.ExpiresAt()
	}
	next := f.Scan.At
	if f.State == Failed && f.isAtRest() {
		return f.ExpiresAt()
	}
	if f.State == Failed {
		return min(next, f.ExpiresAt())
	}
	for _, p := range f.Status.Steps {
		if p.StartedAt != 0 && p.Sent < p.Jobs {
			if !lacksRoom {
				return now
			}
			next = min(next, now+firstPause)
		}
	}
	return next
}
