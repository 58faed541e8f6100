package schedulestore

import (
	"context"
	"strconv"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A schedule with the option expect is called watched. Kelpie promises that each of its ticks completes, that a
// person acts on the tick, or that a message reports it. lua/ticks.lua keeps track of these ticks, and this
// file contains the types and the calls for that record.
//
// Suppose that a crontab entry ticks each minute, and Redis is down from 02:00:30 to 02:04:30. The sweeper
// gives up the ticks 02:01 to 02:03, and Redis notes them as a gap, which means ticks without a run. But the
// host has run these ticks by itself. It reports them afterwards, and TakeHostReport takes them out of the gap.

// GapSpan says that the ticks in (After, Last] got no run.
type GapSpan struct {
	After, Last time.Time
	Noted       time.Time // when the span last grew
}

// ScheduleGap is a series of ticks that got no run.
type ScheduleGap struct {
	First, Last time.Time
	Ticks       int
}

// Watch contains the facts about a watched schedule that package scheduler needs to word its problems.
type Watch struct {
	// Missed joins all gaps into one, so some ticks between its first and its last tick may have run. It is
	// zero if the gaps are too short to report (see lateness.Tolerance). MissedAt is when a gap last grew.
	Missed   ScheduleGap
	MissedAt time.Time

	// FiresAfter is when the schedule was made, or last paused, resumed or given other times. The sweeper
	// ignores earlier ticks.
	FiresAfter time.Time
	// Settled is the time of the last success, or FiresAfter if that is later. Lateness counts from the first
	// tick after Settled.
	Settled time.Time
	// WaitingSince is zero unless the newest run waits. If that run has replaced other waiting
	// runs, it is when the first of them was enqueued.
	WaitingSince time.Time

	Failed       ListedRun // ScheduleInfo.Failed with its details
	HasCompleted bool      // another run of the failed tick has completed
	LateRun      ListedRun // the run that makes the schedule late, if there is one
	IsUnrecorded bool      // see Fired
}

// RecordRuns copies the outcomes of the ended runs of watched schedules from their jobs into the lists of runs.
// After that, deleting such a job does not change how its run is judged.
func (c Store) RecordRuns(ctx context.Context, queue string, names []string) error {
	const noJob, isWatched = "", 1 // a manual run without a job only brings the list of runs up to date
	args := []any{ManualRun}
	for _, name := range names {
		args = append(args, name, 0, 0, 0, "allow", noJob, "", "", isWatched)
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
