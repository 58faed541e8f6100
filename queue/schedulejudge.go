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

// This file works out from the history of a schedule whether it has failed, is late, or has missed ticks.

// runsToJudge leaves out the ended runs that say nothing about the present state of a schedule.
func runsToJudge(all []schedulestore.ListedRun) []schedulestore.ListedRun {
	return slices.DeleteFunc(slices.Clone(all), func(r schedulestore.ListedRun) bool {
		// The job died because its host was cut off, but the host has reported that the run completed.
		isLostJob := r.State == Dead && r.Origin == schedulestore.OriginTick && hasCompleted(all, r.Tick)
		isOldRepeat := r.Origin == schedulestore.OriginPast && hasEnded(r.ScheduleRun) &&
			slices.ContainsFunc(all, func(other schedulestore.ListedRun) bool { return other.Tick.After(r.Tick) })
		return isLostJob || isOldRepeat
	})
}

func hasCompleted(runs []schedulestore.ListedRun, tick time.Time) bool {
	return slices.ContainsFunc(runs, func(r schedulestore.ListedRun) bool { return r.State == Completed && r.Tick.Equal(tick) })
}

// judgeFailure sets Failed.
func (s *ScheduleInfo) judgeFailure(r schedulestore.ScheduleRecord, f schedulestore.Fired) {
	failed := failedRun(f.Runs[:min(len(f.Runs), judgedRuns)])
	// A person who has paused, resumed or retimed the schedule since an earlier failure has seen it.
	hasEarlierFailure := s.Expect != 0 && f.Failed.State == Dead && f.Failed.Tick.UnixMilli() > r.From
	if failed.State != Dead && hasEarlierFailure {
		failed = f.Failed
	}
	s.Failed, s.FailedError, s.Watch.Failed = failed.ScheduleRun, failed.Error, failed
	s.Watch.HasCompleted = slices.ContainsFunc(s.Runs, func(run ScheduleRun) bool { return run.State == Completed && run.Tick.Equal(failed.Tick) })
}

// failedRun returns the newest ended run if it is dead, or the third cancelled one in a row.
func failedRun(runs []schedulestore.ListedRun) schedulestore.ListedRun {
	ended := slices.DeleteFunc(slices.Clone(runs), func(r schedulestore.ListedRun) bool { return !hasEnded(r.ScheduleRun) })
	isDead := len(ended) > 0 && ended[0].State == Dead
	areCancelled := len(ended) >= badStreak && !slices.ContainsFunc(ended[:badStreak], func(r schedulestore.ListedRun) bool { return r.State != Cancelled })
	if isDead || areCancelled {
		return ended[0]
	}
	return schedulestore.ListedRun{}
}

// watch sets the fields that only a schedule with Expect has.
func (s *ScheduleInfo) watch(r schedulestore.ScheduleRecord, f schedulestore.Fired, e *cron.Expression, now time.Time) {
	s.Watch.Settled = time.UnixMilli(max(f.Success.UnixMilli(), r.From))
	s.Watch.IsUnrecorded = f.IsUnrecorded
	s.judgeLateness(f, e, now)
	s.judgeGaps(f.Gap, e, time.UnixMilli(r.From))
	if s.Expect != ExpectOff && !s.Paused {
		s.Watch.WaitingSince = waitingSince(f.Runs)
	}
}

var lateCauses = map[State]string{
	Waiting: lateness.Waiting, Delayed: lateness.Waiting, Active: lateness.StillRunning, Dead: lateness.Dead, Cancelled: lateness.Cancelled,
}

func (s *ScheduleInfo) judgeLateness(f schedulestore.Fired, e *cron.Expression, now time.Time) {
	judged := lateness.Schedule{Expect: s.Expect, IsPaused: s.Paused, LastTick: time.UnixMilli(f.Last), Tick: e.Next(s.Watch.Settled)}
	runWithCause := map[string]schedulestore.ListedRun{} // the newest ended run, or the oldest open one
	isBeforeSuccess := false
	for _, run := range f.Runs {
		one := lateness.Run{Cause: lateCauses[run.State], Enqueued: run.Enqueued, Started: run.Started, Ended: run.Ended}
		if run.Expired {
			one.Cause = lateness.Expired
		}
		if s.Overlap == OverlapSkip && run.State == Active {
			one.Blocks = e.Next(cmp.Or(run.Started, run.Enqueued))
		}
		isOpen := !hasEnded(run.ScheduleRun)
		if isOpen && run.Origin != "" {
			judged.Oldest = one
		}
		if _, isTaken := runWithCause[one.Cause]; isOpen || !isTaken {
			runWithCause[one.Cause] = run
		}
		isBeforeSuccess = isBeforeSuccess || one.Cause == ""
		if !isBeforeSuccess {
			judged.Runs = append(judged.Runs, one)
		}
	}
	if since, cause := judged.Judge(now); cause != "" {
		s.LateSince, s.LateCause, s.Watch.LateRun = since.In(e.Zone()), cause, runWithCause[cause]
	}
}

// waitingSince returns Watch.WaitingSince.
func waitingSince(runs []schedulestore.ListedRun) (since time.Time) {
	for _, run := range runs {
		// The newest run can be a replaced one too, since the sweeper cancels a job before it stores the next.
		wasReplaced := run.State == Cancelled && run.Origin == schedulestore.OriginReplaced
		if run.State != Waiting && !wasReplaced {
			break
		}
		since = run.Enqueued
	}
	return since
}

// judgeGaps counts the ticks of the spans. Ticks up to from do not count, since the schedule was
// paused then, or had other times.
func (s *ScheduleInfo) judgeGaps(spans []schedulestore.GapSpan, e *cron.Expression, from time.Time) {
	var missed ScheduleGap
	var noted time.Time
	for _, span := range slices.SortedFunc(slices.Values(spans), func(a, b schedulestore.GapSpan) int { return a.After.Compare(b.After) }) {
		after := later(later(span.After, from), missed.Last) // spans can overlap
		last, count := e.Last(after, span.Last, 1)
		if count == 0 {
			continue
		}
		gap := ScheduleGap{First: e.Next(after).In(e.Zone()), Last: last[0].In(e.Zone()), Ticks: count}
		if n := len(s.Gaps); n > 0 && e.Next(missed.Last).Equal(gap.First) {
			s.Gaps[n-1].Last, s.Gaps[n-1].Ticks = gap.Last, s.Gaps[n-1].Ticks+count
		} else {
			s.Gaps = append(s.Gaps, gap)
		}
		missed = ScheduleGap{First: s.Gaps[0].First, Last: gap.Last, Ticks: missed.Ticks + count}
		noted = later(noted, span.Noted)
	}
	if missed.Ticks == 0 || s.Expect == ExpectOff {
		return
	}
	nextRun := later(noted, e.Next(missed.Last))
	if nextRun.Sub(missed.First) > lateness.Tolerance(s.Expect, cronqueue.Is(s.Job.Queue)) {
		s.Watch.Missed, s.Watch.MissedAt = missed, noted
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
