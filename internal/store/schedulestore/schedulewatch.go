package schedulestore

import (
	"context"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A schedule with expect is watched: each of its ticks completes, a person acts on it, or Kelpie
// reports it. lua/ticks.lua keeps the account of these ticks.

// GapSpan says that the ticks in (After, Last] got no run.
type GapSpan struct {
	After, Last time.Time
	Noted       time.Time // when the span last grew
}

// ScheduleGap is a row of ticks that got no run.
type ScheduleGap struct {
	First, Last time.Time
	Ticks       int
}

// Watch has the facts about a watched schedule from which Kelpie words its problems.
type Watch struct {
	// Missed joins all gaps. It is zero if they were short enough to tell nobody. Some ticks between
	// its first and its last may have run. MissedAt is when it last grew.
	Missed   ScheduleGap
	MissedAt time.Time

	// Settled is the last success, or a later pause, resume or change of the schedule's times.
	Settled time.Time
	// WaitingSince is zero unless the newest run waits. If that run has replaced other waiting
	// runs, it is when the first of them was enqueued.
	WaitingSince time.Time

	Failed       ListedRun // ScheduleInfo.Failed with its details
	HasCompleted bool      // another run of the failed tick has completed
	LateRun      ListedRun // the run that makes the schedule late, if there is one
	IsUnrecorded bool      // see Fired
}

// RecordRuns stores the outcomes of the ended runs of watched schedules, so that their jobs may be deleted.
func (c Store) RecordRuns(ctx context.Context, queue string, names []string) error {
	const noJob, isWatched = "", 1 // a manual run without a job only brings the list of runs up to date
	args := []any{ManualRun}
	for _, name := range names {
		args = append(args, name, 0, 0, 0, "allow", noJob, "", "", isWatched)
	}
	_, err := c.Run(ctx, store.FireScript, queue, args...)
	return err
}

// HostReport is what the host of a crontab's line knows, and its jobs do not show.
type HostReport struct {
	Handled   []cronqueue.Span
	Completed time.Time // the tick of its newest run if that has completed, or zero
	IdleSince time.Time // when its newest run has ended, if no run is open; or zero

	JobID         string // reports a run, or is ""
	Took          time.Duration
	StartedByHost bool
}

// byHostMark follows a duration in the field "took": see lua/account.lua.
const byHostMark = "h"

// TakeHostReport takes ticks out of the gap of a schedule, and notes how long a run took. isComplete
// is false while the sweeper has not come to the last of the ticks, which it may still add to the gap.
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
