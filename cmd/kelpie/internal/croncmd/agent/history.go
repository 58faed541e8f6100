package agent

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/croncmd/table"
	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
)

// keptRuns is how many runs of a line the journal keeps: over three hours of a line that runs each minute.
const keptRuns = 200

// The outcomes of a run, as a node takes them.
const (
	completed = "completed"
	failed    = "failed"
	crashed   = "crashed" // the agent has died, so the result is unknown
)

// history is what a host knows of one line. Its methods do no I/O and read no clock.
type history struct {
	Runs    []*run           `json:"runs"`
	Handled []cronqueue.Span `json:"handled,omitempty"`  // the ticks that were started or skipped
	ByClock bool             `json:"by_clock,omitempty"` // the last job came too early, so the clock starts the line even if nodes answer

	toldAt time.Time // when a node last took Handled; zero if the nodes lack a tick that had no job
}

// run is one start of a line.
type run struct {
	Tick    time.Time `json:"tick"`
	Started time.Time `json:"started,omitzero"`
	Outcome string    `json:"outcome,omitempty"` // "" until it has ended
	TookMS  int64     `json:"took_ms,omitempty"` // 0 if it is unknown
	Error   string    `json:"error,omitempty"`
	Output  string    `json:"output,omitempty"`   // the end of its output, until the run is reported
	ByClock bool      `json:"by_clock,omitempty"` // it has started without a job

	Job       string `json:"job,omitempty"`        // the last job that has taken the run
	Lease     string `json:"lease,omitempty"`      // of that job, while it reports the run
	Reported  bool   `json:"reported,omitempty"`   // a node has taken its outcome, or nobody needs that
	SettledBy string `json:"settled_by,omitempty"` // the last Lease, in case Redis goes back to a backup

	output      *output // nil once it has ended
	ended       chan struct{}
	cancel      context.CancelCauseFunc
	needsResume bool // it has a Lease, but no goroutine reports with that lease
	asks        int  // how often the agent has asked for a job that reports it
	nextAsk     time.Time
}

func (r *run) isOpen() bool   { return r.Outcome == "" }
func (r *run) needsJob() bool { return !r.Reported && r.Lease == "" }

func (r *run) setReported() {
	r.Reported, r.Lease, r.Output = true, "", ""
	r.Error = fmt.Sprintf("%.100s", r.Error)
}

// afterRestart completes a run that was read from the journal.
func (r *run) afterRestart() {
	r.ended, r.cancel = make(chan struct{}), func(error) {}
	close(r.ended)
	r.needsResume = r.Lease != ""
	if r.isOpen() {
		r.Outcome, r.Error = crashed, "the agent or its host has died during the run"
	}
}

func nextTick(l table.Line, after time.Time) time.Time {
	e, err := cron.Parse(l.Cron, l.Zone, after)
	if err != nil {
		return time.Time{}
	}
	return e.Next(after)
}

func isTickOf(l table.Line, t time.Time) bool { return nextTick(l, t.Add(-time.Second)).Equal(t) }

// handle notes a tick that was started or skipped.
func (h *history) handle(l table.Line, tick time.Time, hasJob bool) {
	if !hasJob {
		h.toldAt = time.Time{}
	}
	if !isTickOf(l, tick) {
		return
	}
	for i, span := range h.Handled {
		if !tick.Before(span.First) && !tick.After(nextTick(l, span.Last)) {
			h.Handled[i].Last = slices.MaxFunc([]time.Time{span.Last, tick}, time.Time.Compare)
			return
		}
	}
	forgotten := max(len(h.Handled)+1-cronqueue.MaxSpans, 0)
	h.Handled = append(h.Handled[forgotten:], cronqueue.Span{First: tick, Last: tick})
}

// find returns the newest run of a tick, or nil. A run that waits for a job comes first.
func (h *history) find(tick time.Time) (found *run) {
	for _, r := range h.Runs {
		keepsFound := found != nil && found.needsJob()
		if r.Tick.Equal(tick) && !keepsFound {
			found = r
		}
	}
	return found
}

// hasPassed reports that a tick was handled, and a later tick too. If the tick has no run, it was
// skipped, or its run is no longer kept.
func (h *history) hasPassed(tick time.Time) bool {
	return slices.ContainsFunc(h.Handled, func(s cronqueue.Span) bool { return !tick.Before(s.First) && tick.Before(s.Last) })
}

// newest returns the ended run with the newest tick, and the newest one that has not completed. Each can be nil.
func (h *history) newest() (ended, failure *run) {
	isNewer := func(r, than *run) bool { return than == nil || !r.Tick.Before(than.Tick) }
	for _, r := range h.Runs {
		if r.isOpen() {
			continue
		}
		if isNewer(r, ended) {
			ended = r
		}
		if r.Outcome != completed && isNewer(r, failure) {
			failure = r
		}
	}
	return ended, failure
}

// idleSince returns when the run that started last has ended. It is zero while a run is open, and if
// the agent has died during that run.
func (h *history) idleSince() (since time.Time) {
	for _, r := range h.Runs {
		if r.isOpen() {
			return time.Time{}
		}
		since = time.Time{}
		if r.TookMS > 0 {
			since = r.Started.Add(time.Duration(r.TookMS) * time.Millisecond)
		}
	}
	return since
}

// trim keeps the history small. After an outage, only the newest run and the newest failure get a
// job of their own, and Handled stands for the others. A run that once had a job is reported too,
// because that job counts as dead.
func (h *history) trim() {
	ended, failure := h.newest()
	for _, r := range h.Runs {
		if r.needsJob() && !r.isOpen() && r.Job == "" && r != ended && r != failure {
			r.setReported()
		}
	}
	extra := len(h.Runs) - keptRuns
	h.Runs = slices.DeleteFunc(h.Runs, func(r *run) bool {
		if extra <= 0 || !r.Reported {
			return false
		}
		extra--
		return true
	})
}
