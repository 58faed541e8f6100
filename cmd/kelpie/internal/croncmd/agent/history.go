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

// This file defines what the journal stores for one crontab entry: its recent runs, and the spans of ticks that
// the host has handled, that is, started or skipped. A span lets the host account for a long outage in one
// request.
//
// Suppose that an entry runs each minute, and no node answers from 01:00 to 01:50. The clock starts all 51
// runs, and only the run of 01:20 fails. Afterwards only two runs get a job that reports them: the newest run
// (01:50) and the newest failure (01:20). A span that reaches from 01:00 to 01:50 tells the nodes that the
// other ticks were not missed.

// keptRuns is how many runs of an entry the journal keeps. For an entry that runs each minute, that is over
// three hours.
const keptRuns = 200

// The outcomes of a run. The agent sends these values to a node when it settles a job.
const (
	completed = "completed"
	failed    = "failed"
	crashed   = "crashed" // the agent or its host died during the run, so the result is unknown
)

// history is what a host knows of one entry. Its methods do no I/O and read no clock.
type history struct {
	Runs    []*run           `json:"runs"`              // in the order of their starts
	Handled []cronqueue.Span `json:"handled,omitempty"` // the ticks that were started or skipped
	// ByClock is set when a job has come too early and is cancelled. Until a job comes on time, the clock then
	// starts the entry even if nodes answer.
	ByClock bool `json:"by_clock,omitempty"`

	// toldAt is when Handled was last reported to a node. It is zero after a start of the agent, and after a
	// tick that had no job, because the nodes do not know of such a tick.
	toldAt time.Time
}

// run is one start of an entry.
type run struct {
	Tick    time.Time `json:"tick"`
	Started time.Time `json:"started,omitzero"`
	Outcome string    `json:"outcome,omitempty"` // "" until the run has ended
	TookMS  int64     `json:"took_ms,omitempty"` // 0 if the duration is unknown
	Error   string    `json:"error,omitempty"`
	Output  string    `json:"output,omitempty"`   // the end of the output, until the run is reported
	ByClock bool      `json:"by_clock,omitempty"` // the clock has started the run, without a job

	Job       string `json:"job,omitempty"`        // the id of the last job that started or adopted the run
	Lease     string `json:"lease,omitempty"`      // the lease of that job, while the job reports the run
	Reported  bool   `json:"reported,omitempty"`   // a node has the outcome, or the agent will not send it
	SettledBy string `json:"settled_by,omitempty"` // the lease that reported the run; reused after a restore

	output      *output // nil once the run has ended
	ended       chan struct{}
	cancel      context.CancelCauseFunc
	needsResume bool // Lease is set, but no goroutine reports with that lease: see resume
	asks        int  // how often the agent has asked for a job that reports the run
	nextAsk     time.Time
}

// isOpen reports whether the run is still in progress.
func (r *run) isOpen() bool { return r.Outcome == "" }

// needsJob reports whether the nodes still lack the run's result, and no job is reporting it.
func (r *run) needsJob() bool { return !r.Reported && r.Lease == "" }

// setReported marks the run as reported. It drops the output and shortens the error, so that the entry's file,
// which is rewritten for each run, stays small.
func (r *run) setReported() {
	r.Reported, r.Lease = true, ""
	r.Output = ""
	r.Error = fmt.Sprintf("%.100s", r.Error)
}

// afterRestart prepares a run that was read from the disk. The new agent cannot wait for a program that the
// previous agent has started, so every such run counts as ended, and a run without an outcome counts as
// crashed. If a job was reporting the run, resume continues with that job's lease.
func (r *run) afterRestart() {
	r.ended, r.cancel = make(chan struct{}), func(error) {}
	close(r.ended)
	r.needsResume = r.Lease != ""
	if r.isOpen() {
		r.Outcome, r.Error = crashed, "the agent or its host has died during the run"
	}
}

// nextTick returns the first tick of an entry after the given time, or the zero time if there is none.
func nextTick(l table.Line, after time.Time) time.Time {
	e, err := cron.Parse(l.Cron, l.Zone, after)
	if err != nil {
		return time.Time{}
	}
	return e.Next(after)
}

// isTickOf reports whether the entry is due at exactly the time t.
func isTickOf(l table.Line, t time.Time) bool { return nextTick(l, t.Add(-time.Second)).Equal(t) }

// handle records that a tick was started or skipped, so that the nodes do not count it as missed. If the tick
// lies in a span, or is the next tick after a span, that span covers it. Otherwise the tick begins a new span,
// and the oldest span is dropped if there would be more than cronqueue.MaxSpans.
func (h *history) handle(l table.Line, tick time.Time, hasJob bool) {
	if !hasJob { // the nodes do not know of this tick, so reportTicks must send the spans again
		h.toldAt = time.Time{}
	}
	if !isTickOf(l, tick) { // for example a run that a person has asked for between two ticks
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

// find returns the run of a tick, or nil. A tick has several runs if a person has repeated it. find then
// prefers the oldest run that still needs a job, so that an arriving job reports that run. Otherwise it returns
// the newest run.
func (h *history) find(tick time.Time) (found *run) {
	for _, r := range h.Runs {
		keepsFound := found != nil && found.needsJob()
		if r.Tick.Equal(tick) && !keepsFound {
			found = r
		}
	}
	return found
}

// hasPassed reports whether a span contains the tick and also a later tick. If the journal has no run for such
// a tick, the tick was skipped or its run is too old to be kept. In both cases a job must not start it.
func (h *history) hasPassed(tick time.Time) bool {
	return slices.ContainsFunc(h.Handled, func(s cronqueue.Span) bool { return !tick.Before(s.First) && tick.Before(s.Last) })
}

// newest returns two of the runs that have ended: the run with the newest tick, and the newest run that has
// failed or crashed. They can be the same run, and each can be nil.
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

// idleSince returns the end of the run that started last. It returns the zero time while any run is in
// progress, and if the last run has crashed, because its end is unknown.
//
// The nodes need this time after a restore, when Redis can contain an active job whose run ended long ago. The
// sweeper skips ticks behind that job, and the time shows that these ticks were in fact missed.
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

// trim keeps the history small, in two steps.
//
// First it limits the reports after an outage. Of the ended runs that never had a job, only the newest run and
// the newest failure still get a job. trim marks the others as reported, since the spans in Handled account for
// their ticks. A run that has lost its job is not marked, because the nodes count that job as dead until they
// learn the true result.
//
// Then it deletes the oldest runs beyond keptRuns, but never a run that is not reported yet.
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
