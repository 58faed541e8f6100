package schedulestore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
)

// An operator wants to see whether a schedule has run, and how its runs have ended. So this file reads the history
// of schedules: their last ticks, and their runs, which are the jobs that they have started. The hash "fired" of a
// queue lists the ids of the runs, and lua/runs.lua adds the present state of each job. A schedule with the option
// "expect" has a deadline for its runs, so Kelpie follows each of them to its end.
//
// A job can be deleted while its run is still listed. Suppose that the run of 01:00 completes at 01:10, and its job
// is deleted later. If the outcome was copied into the list before that, as the next tick does, the run still shows
// as completed. Otherwise a schedule with "expect" counts the run as failed, unless the job's retention is over,
// and a schedule without "expect" counts it as a success.

// ListedRuns is how many of its newest runs a schedule lists. It must equal LISTED_RUNS in lua/fire.lua.
const ListedRuns = 20

// firedFields returns all fields that a schedule can have in the hash "fired", so that its history can be deleted.
// lua/fire.lua describes them.
func firedFields(name string) []string {
	return []string{name, name + " runs", name + " success", name + " dead", name + " lost", name + " took"}
}

// Fired is the history of a schedule, read from the hash "fired" of its queue. Gap lists the ticks that got no run.
type Fired struct {
	Last            int64 // the last tick in ms; 0 if none
	Missed, Skipped int64
	Success         time.Time // when the last successful run has ended; zero if none is known
	Runs            []ListedRun
	Gap             []GapSpan
	Err             error

	// The fields below are set only for a schedule with "expect".
	Failed       ListedRun // the newest run that died or was deleted; kept for an hour, and until a later success
	IsUnrecorded bool      // the outcome of some run is not yet copied from its job into the list: see RecordRuns
}

// parseFired parses the field "<last tick> <missed> <skipped>" of a schedule.
func parseFired(ticks string) (f Fired) {
	_, _ = fmt.Sscan(ticks, &f.Last, &f.Missed, &f.Skipped) // empty before the first tick
	return f
}

// ScheduleRun is a job that a schedule has started.
type ScheduleRun struct {
	Tick    time.Time
	JobID   string
	State   jobdata.State // "" if the job was deleted before its outcome was recorded
	Expired bool          // it was cancelled because it could not start in time

	// Node and Duration describe the last attempt, while the job is active or kept. Only
	// Client.Schedule sets them.
	Node     string
	Duration time.Duration

	StartedByHost bool // the host of a crontab entry started the run without a job, and this job reports the run
}

// Origin says why a schedule with "expect" has started a run. lua/ticks.lua uses the same words.
type Origin string

// A run has no origin if its schedule lacks "expect", or if release 1.8 has started it.
const (
	OriginTick     Origin = "tick"
	OriginPast     Origin = "past"     // for a past tick: a repeat, or the report of a host
	OriginReplaced Origin = "replaced" // for a tick, but a later tick has cancelled the run
)

// ListedRun is a ScheduleRun with the further facts that decide whether its schedule is late or has failed. If
// the job was deleted, its times are unknown, so Enqueued and Ended are set to the tick.
type ListedRun struct {
	ScheduleRun
	Enqueued, Ended time.Time
	Started         time.Time // when its last attempt started; Enqueued for an active run with earlier attempts
	Error           string    // the error of its last failed attempt
	Origin          Origin
	IsDeleted       bool // its job is gone
	IsStalled       bool // the job is dead because its worker crashed or stopped answering
	IsOldRepeat     bool // it was started for a past tick, and a later tick has a run too
}

// isUnwatchedSuccess reports whether a run without an origin counts as a success. Kelpie does not follow such a
// run to its end, so a completed job may be deleted unseen, and an unknown outcome counts as a success too. For
// runs with an origin, the scripts work out the last success.
func (r ListedRun) isUnwatchedSuccess() bool {
	isCompletedOrUnknown := r.State == jobdata.Completed || r.State == ""
	return r.Origin == "" && isCompletedOrUnknown
}

// isOldRepeat reports whether f.Runs[i] was started for a past tick, while a later tick has a run too. A run
// without an origin is recognized by its place: the run of a later tick was started before it. A tick in the
// future does not count, because a wrong clock has fired it. is_old_repeat in lua/runs.lua has the same rule.
func (f Fired) isOldRepeat(i int, now time.Time) bool {
	run := f.Runs[i]
	isLater := func(other ListedRun) bool { return other.Tick.After(run.Tick) && !other.Tick.After(now) }
	if run.Origin != "" {
		return run.Origin == OriginPast && slices.ContainsFunc(f.Runs, isLater)
	}
	return run.Tick.UnixMilli() < f.Last && slices.ContainsFunc(f.Runs[i+1:], isLater)
}

// ListedTicks returns the ticks of the listed runs of a schedule in Unix ms, the newest run first. Unlike
// ReadFired, it costs Redis only one command.
func (c Store) ListedTicks(ctx context.Context, r ScheduleRecord) (ticks []int64, err error) {
	runs, err := c.Redis.HMGet(ctx, c.Keys.Of(r.Queue, "fired"), r.Name+" runs").Result()
	for line := range strings.Lines(store.Reply(runs).Str(0)) {
		tick, _, _ := strings.Cut(line, " ")
		ticks = append(ticks, jobdata.ParseInt(tick))
	}
	return ticks, err
}

// LastTicks returns the last tick and the counts of missed and skipped ticks of each schedule, in the order of
// records. It reads no runs, so it is cheap enough for the scheduler to repeat. A failed read sets Fired.Err.
func (c Store) LastTicks(ctx context.Context, records []ScheduleRecord) (out []Fired) {
	for some := range slices.Chunk(records, 500) {
		pipe, names, replies := c.Pipeline(), map[string][]string{}, map[string]*redis.SliceCmd{}
		for _, r := range some {
			names[r.Queue] = append(names[r.Queue], r.Name)
		}
		for queue := range names {
			replies[queue] = pipe.HMGet(ctx, c.Keys.Of(queue, "fired"), names[queue]...)
		}
		store.SendPipeline(ctx, pipe)
		taken := map[string]int{}
		for _, r := range some {
			reply := replies[r.Queue]
			f := parseFired(store.Reply(reply.Val()).Str(taken[r.Queue]))
			f.Err = reply.Err()
			taken[r.Queue]++
			out = append(out, f)
		}
	}
	return out
}

// ReadFired returns the history of each schedule, in the order of records. runs is how many of the newest runs
// the caller wants. Older runs follow back to the last success, and a schedule with expect also gets its
// unfinished runs. Only Name and Queue of a record are used. A failed read sets Fired.Err.
func (c Store) ReadFired(ctx context.Context, records []ScheduleRecord, runs int) []Fired {
	const schedulesPerCall = 50
	out, byQueue := make([]Fired, len(records)), map[string][]int{}
	for i, r := range records {
		byQueue[r.Queue] = append(byQueue[r.Queue], i)
	}
	// Without a Redis Cluster all queues share one server. After one call has failed, the other queues get the
	// same error at once, so that they do not each wait for a timeout.
	var outage error
	for queue, left := range byQueue {
		for len(left) > 0 {
			args := []any{runs}
			for _, i := range left[:min(len(left), schedulesPerCall)] {
				args = append(args, records[i].Name)
			}
			r, err := store.Reply(nil), outage
			if err == nil {
				r, err = c.Run(ctx, store.RunsScript, queue, args...)
			}
			if err != nil && c.Cluster == nil {
				outage = err
			}
			left = fillFired(out, left, r, err)
		}
	}
	return out
}

// fillFired parses a reply of lua/runs.lua into out. at lists the indexes in out of the schedules that are
// still to be read. The script limits the size of its reply, so it may answer only for the first few schedules,
// and fillFired returns the remaining indexes for another call. After an error it sets Err for all indexes, and
// returns none.
func fillFired(out []Fired, at []int, r store.Reply, err error) (left []int) {
	list := r.List(2)
	if err != nil || len(list) == 0 {
		for _, i := range at {
			out[i].Err = cmp.Or(err, fmt.Errorf("script runs: reply %q not understood", r.Status()))
		}
		return nil
	}
	now := time.UnixMilli(r.Int(1))
	for n := range list {
		// A schedule has: 0 its ticks, 1 its last success, 2 its runs, 3 the spans of its gap, and with expect
		// 4 its failed run, 5 whether an outcome is unrecorded.
		one := list.List(n)
		f, success := parseFired(one.Str(0)), one.Int(1)
		for i := range one.List(2) {
			run := parseRun(one.List(2).List(i), now)
			if run.isUnwatchedSuccess() {
				success = max(success, run.Ended.UnixMilli())
			}
			f.Runs = append(f.Runs, run)
		}
		if success > 0 {
			f.Success = time.UnixMilli(success).UTC()
		}
		for i := range f.Runs {
			f.Runs[i].IsOldRepeat = f.isOldRepeat(i, now)
		}
		f.Gap = parseSpans(one.Str(3), f, now)
		if failed := one.List(4); len(failed) > 0 {
			f.Failed = parseRun(failed, now)
		}
		f.IsUnrecorded = one.Int(5) == 1
		out[at[n]] = f
	}
	return at[len(list):]
}

// parseRun parses one run in a reply of lua/runs.lua. The fields are: 0 tick, 1 job id, 2 state, 3 origin, and
// only while the job exists: 4 enqueued, 5 ended, 6 the token of its last attempt, 7 its newest failures, 8 the
// duration that a host has reported. now is the time of Redis, up to which an active run has lasted.
func parseRun(r store.Reply, now time.Time) ListedRun {
	tick := time.UnixMilli(r.Int(0)).UTC()
	run := ListedRun{ScheduleRun: ScheduleRun{Tick: tick, JobID: r.Str(1), State: jobdata.State(r.Str(2))}, Enqueued: tick, Ended: tick, Origin: Origin(r.Str(3))}
	run.StartedByHost = cronqueue.IsReport(run.JobID)
	run.IsDeleted = len(r) <= 4
	if run.IsDeleted {
		return run
	}
	enqueued, ended, token, history := r.Int(4), r.Int(5), r.Str(6), r.Str(7)
	run.Enqueued, run.Ended = time.UnixMilli(enqueued).UTC(), time.Time{}
	if ended > 0 {
		run.Ended = time.UnixMilli(ended).UTC()
	}
	// The token names the node of the attempt, and its fence is the start of the attempt in microseconds. A job
	// that never started has no token.
	if fence, session := jobdata.SplitToken(token); jobdata.ParseInt(fence)/1000 >= enqueued {
		run.Node, run.Started = jobdata.NodeName(session), time.UnixMilli(jobdata.ParseInt(fence)/1000).UTC()
		run.Duration = max(cmp.Or(run.Ended, now).Sub(run.Started), 0)
	}
	// A job that only reports an earlier run of a host says nothing about its duration, so the host's figure
	// wins.
	if took, isByHost := strings.CutSuffix(r.Str(8), byHostMark); took != "" {
		run.Duration, run.StartedByHost = time.Duration(jobdata.ParseInt(took))*time.Millisecond, isByHost
	}
	// This attempt is a retry. The run counts as started when it was enqueued, so that it does not seem to have
	// started late.
	if run.State == jobdata.Active && history != "" {
		run.Started = run.Enqueued
	}
	if failures := jobdata.ParseHistory(history).Failures(); len(failures) > 0 {
		run.Error = failures[0].Error
		run.Expired = run.State == jobdata.Cancelled && failures[0].Reason == jobdata.ReasonExpired
		run.IsStalled = run.State == jobdata.Dead && failures[0].Reason == jobdata.ReasonStalled
		if run.State == jobdata.Dead && failures[0].Worker != "" {
			run.Node = failures[0].Worker
		}
	}
	return run
}
