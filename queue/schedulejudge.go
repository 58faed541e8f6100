package queue

import (
	"cmp"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// This file works out from the history of a schedule whether it has failed, is late, or has missed ticks. A tick is
// a time at which the schedule is due, and a run is the job of a tick. The functions here do no I/O: each read of a
// schedule judges its history anew. They fill in the public fields of ScheduleInfo, and its private field "watch"
// (a schedulestore.Watch), from which Kelpie reports problems to operators.
//
// For example, a backup runs every day at 01:00 with an Expect of 6 hours:
//
//   - If today's job fails for good, the schedule has failed (judgeFailure).
//   - If no run has succeeded by 07:00, the schedule is late (judgeLateness).
//   - If all nodes were down at 01:00 and the tick was given up, the schedule has a gap (judgeGaps).

// runsToJudge returns the runs without the ended runs that say nothing about the present state of a schedule.
// For example, if a person repeats last week's tick and that run fails, today's successful run still counts.
func runsToJudge(all []schedulestore.ListedRun) []schedulestore.ListedRun {
	return slices.DeleteFunc(slices.Clone(all), func(r schedulestore.ListedRun) bool {
		// The job of a crontab entry died because its host was cut off from the nodes, but the host has
		// since reported that the run of the same tick completed.
		isLostJob := r.State == Dead && r.Origin == schedulestore.OriginTick && hasCompleted(all, r.Tick)
		return isLostJob || isEndedRepeat(r)
	})
}

// isEndedRepeat reports whether a run has repeated an older tick and has ended. The run of the later tick tells
// more about the present.
func isEndedRepeat(r schedulestore.ListedRun) bool { return r.IsOldRepeat && hasEnded(r.ScheduleRun) }

// hasCompleted reports whether any run for the given tick has completed. One tick can have several runs.
func hasCompleted(runs []schedulestore.ListedRun, tick time.Time) bool {
	return slices.ContainsFunc(runs, func(r schedulestore.ListedRun) bool { return r.State == Completed && r.Tick.Equal(tick) })
}

// judgeFailure sets Failed, FailedError and the matching fields of Watch. It looks at the newest runs first. If
// they show no dead run, a schedule with Expect falls back on the failure that Redis has recorded in f.Failed,
// so that a quick success does not hide a failure before anybody has seen it.
func (s *ScheduleInfo) judgeFailure(r schedulestore.ScheduleRecord, f schedulestore.Fired) {
	failed := failedRun(f.Runs[:min(len(f.Runs), judgedRuns)])
	// A failure from before r.From does not count. A person has paused, resumed or retimed the schedule since
	// then, and so has seen the failure.
	hasEarlierFailure := s.Expect != 0 && f.Failed.State == Dead && f.Failed.Tick.UnixMilli() > r.From
	if failed.State != Dead && hasEarlierFailure {
		failed = f.Failed
	}
	s.Failed, s.FailedError = failed.ScheduleRun, failed.Error
	s.watch.Failed = failed
	s.watch.HasCompleted = slices.ContainsFunc(s.Runs, func(run ScheduleRun) bool { return run.State == Completed && run.Tick.Equal(failed.Tick) })
}

// failedRun returns the newest ended run if it is dead, or if it is the third cancelled run in a row. Otherwise
// it returns the zero value. A single cancellation is no failure, because a person or OverlapReplace may have
// intended it. runs is sorted newest first.
func failedRun(runs []schedulestore.ListedRun) schedulestore.ListedRun {
	ended := slices.DeleteFunc(slices.Clone(runs), func(r schedulestore.ListedRun) bool { return !hasEnded(r.ScheduleRun) })
	isDead := len(ended) > 0 && ended[0].State == Dead
	areCancelled := len(ended) >= badStreak && !slices.ContainsFunc(ended[:badStreak], func(r schedulestore.ListedRun) bool { return r.State != Cancelled })
	if isDead || areCancelled {
		return ended[0]
	}
	return schedulestore.ListedRun{}
}

// checkExpect sets the fields that only a schedule with Expect has: whether it is late, and since when its newest
// run has been waiting. r.From is when the schedule was last paused, resumed or given
// other times. Lateness counts from the first tick after that, or after the last success if that is later.
func (s *ScheduleInfo) checkExpect(r schedulestore.ScheduleRecord, f schedulestore.Fired, e *cron.Expression, now time.Time) {
	s.watch.FiresAfter = time.UnixMilli(r.From)
	s.watch.Settled = time.UnixMilli(max(f.Success.UnixMilli(), r.From))
	s.watch.IsUnrecorded = f.IsUnrecorded
	s.judgeLateness(f, e, now)
	if s.Expect != ExpectOff && !s.Paused {
		s.watch.WaitingSince = waitingSince(f.Runs)
	}
}

// lateCauses maps the state of a run to the reason why the run has not succeeded. A completed run has no entry,
// and neither has a run whose state is unknown.
var lateCauses = map[State]string{
	Waiting: lateness.Waiting, Delayed: lateness.Waiting, Active: lateness.StillRunning, Dead: lateness.Dead, Cancelled: lateness.Cancelled,
}

// judgeLateness sets LateSince, LateCause and Watch.LateRun if the schedule is late. Package lateness decides
// that, and needs two things from the history: the runs since the last success, and the oldest unfinished run.
// That run matters even if it is older than the last success, because later successes must not hide a run that
// hangs.
func (s *ScheduleInfo) judgeLateness(f schedulestore.Fired, e *cron.Expression, now time.Time) {
	judged := lateness.Schedule{Expect: s.Expect, IsPaused: s.Paused, LastTick: time.UnixMilli(f.Last), Tick: e.Next(s.watch.Settled)}
	// For each cause, the run to show to the operator: the newest ended run, or the oldest unfinished run.
	runWithCause := map[string]schedulestore.ListedRun{}
	isBeforeSuccess := false     // the loop has reached the last success, so the remaining runs are older
	for _, run := range f.Runs { // the newest first
		one := lateness.Run{Cause: lateCauses[run.State], Enqueued: run.Enqueued, Started: run.Started, Ended: run.Ended}
		if run.Expired {
			one.Cause = lateness.Expired
		}
		mustEndSoon := s.Overlap == OverlapSkip || cronqueue.Is(s.Job.Queue)
		if mustEndSoon && run.State == Active {
			one.NextTick = e.Next(cmp.Or(run.Started, run.Enqueued))
		}
		isUnfinished := !hasEnded(run.ScheduleRun)
		// A run has no origin if it was started before the schedule had Expect, or by release 1.8.
		if isUnfinished && run.Origin != "" {
			judged.Oldest = one
		}
		if _, isTaken := runWithCause[one.Cause]; isUnfinished || !isTaken {
			runWithCause[one.Cause] = run
		}
		isBeforeSuccess = isBeforeSuccess || one.Cause == ""
		if !isBeforeSuccess {
			judged.Runs = append(judged.Runs, one)
		}
	}
	if since, cause := judged.Judge(now); cause != "" {
		s.LateSince, s.LateCause = since.In(e.Zone()), cause
		s.watch.LateRun = runWithCause[cause]
	}
}

// waitingSince returns since when a schedule has been waiting for a worker, or zero if its newest run does not
// wait. It returns the enqueue time of the oldest run in the newest unbroken series of waiting or replaced
// runs.
//
// For example, no worker serves the queue of a schedule that runs every minute with OverlapReplace. Each tick
// replaces the waiting job, so no job is ever older than a minute. After ten ticks, waitingSince still returns
// the enqueue time of the first job.
func waitingSince(runs []schedulestore.ListedRun) (since time.Time) {
	for _, run := range runs {
		// Even the newest run can be a replaced run, because the sweeper cancels a job before it stores the next job.
		wasReplaced := run.State == Cancelled && run.Origin == schedulestore.OriginReplaced
		if run.State != Waiting && !wasReplaced {
			break
		}
		since = run.Enqueued
	}
	return since
}

// judgeGaps sets s.Gaps, and the fields of Watch for the gaps that are a problem now. Ticks up to r.From are no
// problem, because a person has paused, resumed or retimed the schedule since then. Ticks up to r.Start cannot be
// listed, because the schedule had other times then.
//
// With Expect, all open gaps are measured as one. For example, an hourly schedule with an Expect of 2 hours gets
// no run at 01:00, 02:00 and 03:00. The gap lasts until the run of 04:00, which is 3 hours, so it is reported.
// Without Expect each gap is measured by itself, so that two short reboots do not add up to a problem.
func (s *ScheduleInfo) judgeGaps(r schedulestore.ScheduleRecord, spans []schedulestore.GapSpan, e *cron.Expression) {
	gaps := gapsOf(spans, e, time.UnixMilli(r.Start))
	for _, gap := range gaps {
		s.Gaps = append(s.Gaps, gap.ScheduleGap)
	}
	open := slices.DeleteFunc(slices.Clone(spans), func(span schedulestore.GapSpan) bool { return !span.IsOpen })
	// Counting the ticks of a long gap takes time, so they are counted again only if the result can differ.
	if len(open) < len(spans) || r.From != r.Start {
		gaps = gapsOf(open, e, time.UnixMilli(r.From))
	}
	isOfLongOutage := func(g notedGap) bool {
		return lateness.IsReportedWithoutExpect(g.noted.Sub(g.First), g.length(e), s.Missed == MissedSkip)
	}
	if s.Expect == 0 {
		gaps = slices.DeleteFunc(gaps, func(g notedGap) bool { return !isOfLongOutage(g) })
	}
	var all notedGap
	for _, gap := range gaps {
		all = all.join(gap)
	}
	if all.Ticks == 0 || s.Expect == ExpectOff {
		return
	}
	// ExpectAuto must report at least the gaps that a schedule without Expect would report.
	needsNoLength := s.Expect == 0 || (s.Expect == ExpectAuto && slices.ContainsFunc(gaps, isOfLongOutage))
	var each []ScheduleGap
	for _, gap := range gaps {
		each = append(each, gap.ScheduleGap)
	}
	if isLine := cronqueue.Is(s.Job.Queue); needsNoLength || all.length(e) > lateness.Tolerance(s.Expect, isLine) {
		s.watch.Missed, s.watch.MissedAt, s.watch.Reported = all.ScheduleGap, all.noted, each
	} else if isLine {
		s.watch.Short = each
	}
}

// notedGap is a gap together with the time at which it last grew by a tick.
type notedGap struct {
	ScheduleGap
	noted time.Time
}

func (g notedGap) join(next notedGap) notedGap {
	return notedGap{schedulestore.JoinGaps(g.ScheduleGap, next.ScheduleGap), later(g.noted, next.noted)}
}

// length returns how long a gap lasts: until the next tick, or until it was noted if that is later.
func (g notedGap) length(e *cron.Expression) time.Duration {
	return later(g.noted, e.Next(g.Last)).Sub(g.First)
}

// gapsOf turns the time spans in which ticks got no run into gaps, the oldest first, and joins gaps that follow
// each other directly. It leaves out the ticks up to the time from.
func gapsOf(spans []schedulestore.GapSpan, e *cron.Expression, from time.Time) (gaps []notedGap) {
	for _, span := range slices.SortedFunc(slices.Values(spans), func(a, b schedulestore.GapSpan) int { return a.After.Compare(b.After) }) {
		after := later(span.After, from)
		last, count := e.Last(after, span.Last, 1)
		if count == 0 {
			continue
		}
		gap := notedGap{ScheduleGap{First: e.Next(after).In(e.Zone()), Last: last[0].In(e.Zone()), Ticks: count}, span.Noted}
		if n := len(gaps); n > 0 && e.Next(gaps[n-1].Last).Equal(gap.First) {
			gaps[n-1] = gaps[n-1].join(gap)
		} else {
			gaps = append(gaps, gap)
		}
		from = gap.Last // spans can overlap, and no tick may count twice
	}
	return gaps
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
