package schedulestore

import (
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A schedule with the option "expect" is called watched. Kelpie promises that each of its ticks completes, that a
// person acts on the tick, or that a message reports it. lua/ticks.lua keeps track of these ticks, and this file
// contains the types and the calls for that record. For a schedule without "expect", Redis records only the ticks
// that the sweeper has given up.
//
// Suppose that a crontab entry ticks each minute, and Redis is down from 02:00:30 to 02:04:30. The sweeper
// gives up the ticks 02:01 to 02:03, and Redis notes them as a gap, which means ticks without a run. But the
// host has run these ticks by itself. It reports them afterwards, and TakeHostReport takes them out of the gap.

// GapSpan says that the ticks in (After, Last] got no run.
type GapSpan struct {
	After, Last time.Time
	Noted       time.Time // when the span last grew
	IsOpen      bool      // the span can still be a problem; otherwise it is only history
}

// openFor is the least time for which a span stays open. It must equal the time in still_counts in lua/ticks.lua.
const openFor = time.Hour

// parseSpans parses the spans that lua/ticks.lua stores. A span is open for an hour, and until the schedule has had
// a later tick and a later success. A success alone is not enough, because it may be a run by hand, which is due at
// another time than the missed tick. Times in the future, which occur after the clock was set back, are replaced
// with the present time.
func parseSpans(text string, f Fired, now time.Time) (spans []GapSpan) {
	past := func(ms string) time.Time { return time.UnixMilli(min(jobdata.ParseInt(ms), now.UnixMilli())) }
	for word := range strings.FieldsSeq(text) {
		times := strings.Split(word, "-")
		if len(times) != 3 {
			continue
		}
		span := GapSpan{After: past(times[0]), Last: past(times[1]), Noted: past(times[2])}
		isAnswered := times[2] == "0"
		hasGoneOn := f.Last > span.Last.UnixMilli() && !f.Success.Before(span.Last)
		isOver := hasGoneOn && now.Sub(span.Noted) >= openFor
		span.IsOpen = !isAnswered && !isOver
		spans = append(spans, span)
	}
	return spans
}

// ScheduleGap is a series of ticks that got no run.
type ScheduleGap struct {
	First, Last time.Time
	Ticks       int
}

// JoinGaps returns the gap that reaches from the first tick of g, which may be zero, to the last tick of a later
// gap. Some ticks between the two gaps may have run, and these are not counted.
func JoinGaps(g, later ScheduleGap) ScheduleGap {
	if g.Ticks == 0 {
		return later
	}
	return ScheduleGap{First: g.First, Last: later.Last, Ticks: g.Ticks + later.Ticks}
}

// Watch contains the facts about a schedule that package scheduler needs to word its problems.
type Watch struct {
	// Reported lists the gaps that are a problem now, the oldest first, and Missed joins them into one. MissedAt
	// is when one of them last grew.
	Reported []ScheduleGap
	Missed   ScheduleGap
	MissedAt time.Time

	// Short lists the open gaps of a crontab entry while they are too short for a problem.
	Short []ScheduleGap

	// Ahead is how far the last tick lies in the future, after the clock was set back. Otherwise it is 0.
	Ahead time.Duration

	// Of the fields below, a schedule without "expect" has only Failed and HasCompleted.

	// FiresAfter is when the schedule was made, or last paused, resumed or given other times. The sweeper
	// ignores earlier ticks.
	FiresAfter time.Time
	// Settled is the time of the last success, or FiresAfter if that is later. Lateness counts from the first
	// tick after Settled.
	Settled time.Time
	// WaitingSince is zero unless the newest run waits. If that run has replaced other waiting
	// runs, it is when the first of them was enqueued.
	WaitingSince time.Time

	Failed       ListedRun // queue.ScheduleInfo.Failed with its details
	HasCompleted bool      // another run of the failed tick has completed
	LateRun      ListedRun // the run that makes the schedule late, if there is one
	IsUnrecorded bool      // the outcome of some run is not yet copied from its job into the list of runs
}

// RecordRuns copies the outcomes of the ended runs of watched schedules from their jobs into the lists of runs.
// After that, deleting such a job does not change how its run is judged.
func (c Store) RecordRuns(ctx context.Context, queue string, names []string) error {
	const noJob, isWatched = "", 1 // a manual run without a job only brings the list of runs up to date
	args := []any{ManualRun}
	// The values for each schedule are the same as in Fire: name, last tick, this tick, ticks given up, overlap policy,
	// job id, header, payload, retention, and ScheduleRecord.From.
	for _, name := range names {
		args = append(args, name, 0, 0, 0, "allow", noJob, "", "", isWatched, 0)
	}
	_, err := c.Run(ctx, store.FireScript, queue, args...)
	return err
}

// HostReport contains what the host of a crontab entry knows about the entry's runs, and Redis cannot learn
// from the entry's jobs.
type HostReport struct {
	Handled   []cronqueue.Span // the ticks that the host has started or skipped
	Completed time.Time        // the tick of the host's newest run if that run has completed, or zero
	IdleSince time.Time        // when the host's newest run ended, or zero while a run is unfinished

	JobID         string // the job that reports a run, or ""; the two fields below describe that run
	Took          time.Duration
	StartedByHost bool
}

// byHostMark follows the duration in the field "took" if the host started the run without a job: see
// lua/account.lua.
const byHostMark = "h"

// TakeHostReport takes the ticks that a host has handled out of the gap of a schedule, and stores the other
// facts of the report. isComplete is false if the sweeper has not reached the last of these ticks yet. The
// sweeper may then still add that tick to the gap, so the host must send the report again.
func (c Store) TakeHostReport(ctx context.Context, queue, name string, report HostReport) (isComplete bool, _ error) {
	took := strconv.FormatInt(report.Took.Milliseconds(), 10)
	if report.StartedByHost {
		took += byHostMark
	}
	args := []any{name, report.JobID, took, max(report.Completed.UnixMilli(), 0), max(report.IdleSince.UnixMilli(), 0)}
	for _, span := range report.Handled {
		args = append(args, span.First.UnixMilli(), span.Last.UnixMilli())
	}
	r, err := c.Run(ctx, store.AccountScript, queue, args...)
	return err == nil && r.Int(2) == 0, store.WrapError("take the report of a host", err)
}
