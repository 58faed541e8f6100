package schedulestore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
)

// ListedRuns is how many runs a schedule lists. lua/fire.lua has the same number.
const ListedRuns = 20

// firedFields returns the fields of a schedule in the hash fired: see lua/fire.lua.
func firedFields(name string) []string {
	return []string{name, name + " runs", name + " success", name + " dead", name + " lost", name + " took"}
}

// Fired is the history of a schedule, as the hash fired of its queue has it.
type Fired struct {
	Last            int64 // the last tick in ms; 0 if none
	Missed, Skipped int64
	Success         time.Time // when the last successful run has ended; zero if none is known
	Runs            []ListedRun
	Err             error

	// Only a schedule with expect has these.
	Gap          []GapSpan
	Failed       ListedRun // the newest run that has died or was deleted, for an hour and until a later success
	IsUnrecorded bool      // the outcome of a run is known only from its job, which may be deleted: see RecordRuns
}

func parseFired(ticks string) (f Fired) {
	_, _ = fmt.Sscan(ticks, &f.Last, &f.Missed, &f.Skipped) // empty before the first tick
	return f
}

// ScheduleRun is a job that a schedule has started.
type ScheduleRun struct {
	Tick    time.Time
	JobID   string
	State   store.State // "" if the job was deleted before its outcome was recorded
	Expired bool        // it was cancelled because it could not start in time

	// Node and Duration are those of its last attempt, while the job is active or kept. Only
	// Client.Schedule sets them.
	Node     string
	Duration time.Duration

	StartedByHost bool // the host of a crontab's line has started the run without a job, and this job reports it
}

// Origin says why a schedule with expect has started a run. lua/ticks.lua has the same words.
type Origin string

// A run has no origin if its schedule has no expect, or if release 1.8 has started it.
const (
	OriginTick     Origin = "tick"
	OriginPast     Origin = "past"     // for a past tick: a repeat, or the report of a host
	OriginReplaced Origin = "replaced" // a tick, and a later tick has cancelled it
)

// ListedRun is a ScheduleRun with what Kelpie needs to judge it. A run whose job was deleted counts
// as enqueued and ended at its tick.
type ListedRun struct {
	ScheduleRun
	Enqueued, Ended time.Time
	Started         time.Time // of its last attempt; Enqueued for an active run that has had earlier ones
	Error           string    // of its last failure
	Origin          Origin
	IsDeleted       bool // its job is gone
	IsStalled       bool // it is dead because its worker has died or fallen silent
}

// isUnwatchedSuccess reports whether a run without an origin has completed. Nobody has followed such a
// run, so it also counts if its outcome is lost. The scripts judge the runs with an origin.
func (r ListedRun) isUnwatchedSuccess() bool {
	return r.Origin == "" && (r.State == store.Completed || r.State == "")
}

// LastTicks returns the history of each schedule without its runs, in the same order.
func (c Store) LastTicks(ctx context.Context, records []ScheduleRecord) (out []Fired) {
	for some := range slices.Chunk(records, 500) {
		pipe, replies := c.Redis.Pipeline(), make([]*redis.SliceCmd, len(some))
		for i, r := range some {
			replies[i] = pipe.HMGet(ctx, c.Keys.Of(r.Queue, "fired"), r.Name)
		}
		store.SendPipeline(ctx, pipe)
		for _, reply := range replies {
			f := parseFired(store.Reply(reply.Val()).Str(0))
			f.Err = reply.Err()
			out = append(out, f)
		}
	}
	return out
}

// ReadFired returns the history of each schedule, in the same order. Each has its newest runs, and
// further ones up to its last success. Only Name and Queue of a record count.
func (c Store) ReadFired(ctx context.Context, records []ScheduleRecord, runs int) []Fired {
	const schedulesPerCall = 50
	out, byQueue := make([]Fired, len(records)), map[string][]int{}
	for i, r := range records {
		byQueue[r.Queue] = append(byQueue[r.Queue], i)
	}
	var outage error // the other queues need not wait for it too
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

// fillFired reads a reply of lua/runs.lua into the first of the places at, and returns the others.
func fillFired(out []Fired, at []int, r store.Reply, err error) (left []int) {
	list := r.List(2)
	if err != nil || len(list) == 0 {
		for _, i := range at {
			out[i].Err = cmp.Or(err, fmt.Errorf("script runs: reply %q not understood", r.Status()))
		}
		return nil
	}
	for n := range list {
		one := list.List(n)
		f, success := parseFired(one.Str(0)), one.Int(1)
		for i := range one.List(2) {
			run := parseRun(one.List(2).List(i), time.UnixMilli(r.Int(1)))
			if run.isUnwatchedSuccess() {
				success = max(success, run.Ended.UnixMilli())
			}
			f.Runs = append(f.Runs, run)
		}
		if success > 0 {
			f.Success = time.UnixMilli(success).UTC()
		}
		for i := range one.List(3) {
			span := one.List(3).List(i)
			f.Gap = append(f.Gap, GapSpan{time.UnixMilli(span.Int(0)), time.UnixMilli(span.Int(1)), time.UnixMilli(span.Int(2))})
		}
		if failed := one.List(4); len(failed) > 0 {
			f.Failed = parseRun(failed, time.UnixMilli(r.Int(1)))
		}
		f.IsUnrecorded = one.Int(5) == 1
		out[at[n]] = f
	}
	return at[len(list):]
}

func parseRun(r store.Reply, now time.Time) ListedRun {
	tick := time.UnixMilli(r.Int(0)).UTC()
	run := ListedRun{ScheduleRun: ScheduleRun{Tick: tick, JobID: r.Str(1), State: store.State(r.Str(2))}, Enqueued: tick, Ended: tick, Origin: Origin(r.Str(3))}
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
	if fence, session := store.SplitToken(token); store.ParseInt(fence)/1000 >= enqueued { // a fence is a time in microseconds
		run.Node, run.Started = store.NodeName(session), time.UnixMilli(store.ParseInt(fence)/1000).UTC()
		run.Duration = max(cmp.Or(run.Ended, now).Sub(run.Started), 0)
	}
	if took, isByHost := strings.CutSuffix(r.Str(8), byHostMark); took != "" {
		run.Duration, run.StartedByHost = time.Duration(store.ParseInt(took))*time.Millisecond, isByHost
	}
	if run.State == store.Active && history != "" {
		run.Started = run.Enqueued
	}
	if failures := store.ParseHistory(history).Failures(); len(failures) > 0 {
		run.Error, run.Expired = failures[0].Error, run.State == store.Cancelled && failures[0].Reason == store.ReasonExpired
		run.IsStalled = run.State == store.Dead && failures[0].Reason == store.ReasonStalled
		if run.State == store.Dead && failures[0].Worker != "" {
			run.Node = failures[0].Worker
		}
	}
	return run
}
