package flowrules

import (
	"cmp"
	"slices"
)

// PageJobs is how many new jobs one pass takes, and how many it scans.
const PageJobs = 500

// The pauses between two scans, in ms. They double while a flow sends nothing.
const (
	firstPause      = 1000
	maxPause        = 60 * 1000
	maxPauseIfEnded = 3600 * 1000
)

// Scan is the check of all open jobs of a flow against their queues. It finds the ends that
// nobody has announced, and the jobs that are missing.
type Scan struct {
	At       int64  `json:"at"`                 // of the next page
	Next     Number `json:"next,omitempty"`     // the first job of that page
	Pause    int64  `json:"pause"`              // before the scan after this one
	Required bool   `json:"required,omitempty"` // the flow cannot end before a complete scan
	Missed   bool   `json:"missed,omitempty"`   // this scan could not ask a queue
	Missing  int    `json:"missing,omitempty"`  // the jobs that this scan has left missing, since Redis is full
}

// Span is the jobs from one number up to another, without the last.
type Span struct{ From, To Number }

// Unsent returns a page of the jobs that no pass has taken yet. Small steps come first, so that a
// large batch does not delay them.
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

// JustStarted returns those of Unsent that need no look: their step has started in this pass, none of
// its jobs has been in a queue under its id, and no dead job can hold them. It leaves out a step whose
// jobs are changed by writes, since Redis does not have those yet.
func (f *Flow) JustStarted(writes []Write) []Number {
	plain := map[int]bool{}
	for i, before := range f.Saved {
		if f.Status.Steps[i].StartedAt != 0 && before.StartedAt == 0 && !before.Deferred && before.Rerun == nil && f.Plan.Steps[i].Group() == "" {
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

// ToScan returns the spans that have the next page of the scan, and whether they are the last ones.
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

// ScanSoon plans a scan, since a call to a queue may get lost.
func (f *Flow) ScanSoon(now int64) {
	f.Scan.Pause, f.Scan.At = firstPause, min(f.Scan.At, now+firstPause)
}

// EndScan plans the next scan.
func (f *Flow) EndScan(now int64) {
	longest := int64(maxPause)
	if f.State != Running {
		longest = maxPauseIfEnded
	}
	pause := min(max(f.Scan.Pause, firstPause), longest)
	f.Missing = f.Scan.Missing
	f.Scan = Scan{At: now + pause, Pause: 2 * pause, Required: f.Scan.Required && f.Scan.Missed}
}

// NextPass returns when the flow needs a pass, even if none of its jobs ends. lacksRoom says that
// its unsent jobs must wait for room in Redis.
func (f *Flow) NextPass(now int64, lacksRoom bool) int64 {
	if f.IsFinal() {
		return f.ExpiresAt()
	}
	next := f.Scan.At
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
