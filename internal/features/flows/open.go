package flows

import (
	"context"
	"slices"
	"strconv"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// This file contains the reads with which "kelpie top" and other reports find out what running flows are waiting
// for. None of them changes a flow.
//
// Example: a flow has made no progress for an hour. OldestRunning finds the flow, and AdvancedAt tells since
// when it has stood still. FirstOpen returns the ids of its first unfinished jobs, so that the caller can ask
// their queues why they do not run.

// stepTimes returns when a step started and when it ended. Each time is zero if that has not happened. The
// record stores no end time, so stepTimes uses the last change of one of the step's jobs, or the start for an
// empty batch. finished is also zero if a sweeper of an older release recorded the end, because it did not store
// that change.
func stepTimes(p flowrules.Progress, state State) (started, finished time.Time) {
	if p.StartedAt != 0 {
		started = time.UnixMilli(p.StartedAt).UTC()
	}
	switch {
	case state != Completed && state != Failed:
	case p.Jobs == 0:
		finished = started
	case p.ChangedAt != 0:
		finished = time.UnixMilli(max(p.ChangedAt, p.StartedAt)).UTC()
	}
	return started, finished
}

// AdvancedAt returns the time of the flow's latest progress: its start or retry, the start of a step, or the
// end of a job.
func (f *Flow) AdvancedAt() time.Time {
	at := max(f.record.StartedAt, f.record.Round)
	for _, p := range f.record.Status.Steps {
		at = max(at, p.StartedAt, p.ChangedAt)
	}
	return time.UnixMilli(at).UTC()
}

// OldestRunning returns a page of the running flows, the oldest first. The argument "after" is 0 for the first
// page, and then the result "next" of the previous call, which is 0 on the last page.
func OldestRunning(ctx context.Context, c *queue.Client, after int64, limit int) (page []*Flow, next int64, err error) {
	s := store.Of(c)
	reply, err := s.Redis.ZRangeArgsWithScores(ctx, redis.ZRangeArgs{
		Key: s.Keys.Flow("", "running"), Start: "(" + strconv.FormatInt(after, 10), Stop: "+inf", ByScore: true, Count: int64(limit),
	}).Result()
	var uids []string
	for _, z := range reply {
		uids = append(uids, z.Member.(string))
	}
	if len(reply) == limit {
		next = int64(reply[limit-1].Score)
	}
	page, err = readRunning(ctx, c, uids, err)
	return page, next, err
}

// Failing returns the newest running flows that have a failed job.
func Failing(ctx context.Context, c *queue.Client, limit int) ([]*Flow, error) {
	s := store.Of(c)
	uids, err := s.Redis.ZRangeArgs(ctx, redis.ZRangeArgs{Key: s.Keys.Flow("", "failing"), Start: 0, Stop: limit - 1, Rev: true}).Result()
	return readRunning(ctx, c, uids, err)
}

// RunningOf returns the flows that have one of the given ids and are running.
func RunningOf(ctx context.Context, c *queue.Client, ids []string) ([]*Flow, error) {
	if len(ids) == 0 {
		return nil, nil
	}
	uids, err := store.Of(c).Redis.HMGet(ctx, store.Of(c).Keys.Flow("", "ids"), ids...).Result()
	return readRunning(ctx, c, store.Reply(uids).Strings(), err)
}

// readRunning reads the flows with the given uids in one round trip, and returns those that are still running.
// err is the error of the caller's read of the uids: if it is not nil, readRunning only wraps and returns it. A
// damaged flow is left out, so that it does not hide the other flows. The sweeper reports such a flow.
func readRunning(ctx context.Context, c *queue.Client, uids []string, err error) (all []*Flow, _ error) {
	if err != nil {
		return nil, store.WrapError("list flows", err)
	}
	s := store.Of(c)
	pipe, reads := s.Pipeline(), make([]*redis.SliceCmd, len(uids))
	for i, uid := range uids {
		reads[i] = askRecord(ctx, s, pipe, uid)
	}
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil && !store.IsWrongType(err) {
		return nil, store.WrapError("list flows", err)
	}
	for i, uid := range uids {
		if r, err := parseRecord(s, uid, reads[i]); err == nil && r.exists() && r.State == Running {
			all = append(all, &Flow{Info: r.info(), client: c, record: r})
		}
	}
	return all, nil
}

// OpenJob is a job that its flow waits for.
type OpenJob struct {
	Flow *Flow
	Step int // index in Flow.Steps
	ID   string
}

// FirstOpen returns the first unfinished jobs of each running step of the given flows, in one round trip. The
// argument "most" is the limit for each step.
//
// The key "open" lists all jobs that have not completed, including failed jobs. So FirstOpen reads as many more
// jobs as the step has failures, up to a page, and drops those that the key "failures" lists. It can therefore
// miss unfinished jobs that come after more than a page of failed jobs.
func FirstOpen(ctx context.Context, s *store.Store, all []*Flow, most int) (jobs []OpenJob, err error) {
	type read struct {
		OpenJob
		open   *redis.ZSliceCmd
		failed *redis.StringSliceCmd
	}
	var reads []read
	pipe := s.Pipeline()
	for _, f := range all {
		for i, step := range f.Steps {
			if step.State != Running {
				continue
			}
			span := redis.ZRangeArgs{
				Key: s.Keys.Flow(f.record.UID, "open"), Start: flowrules.NumberOf(i, 0).String(), Stop: "(" + flowrules.NumberOf(i+1, 0).String(),
				ByScore: true, Count: int64(most + min(step.Failed, flowrules.PageJobs)),
			}
			r := read{OpenJob{Flow: f, Step: i}, pipe.ZRangeArgsWithScores(ctx, span), &redis.StringSliceCmd{}}
			if step.Failed > 0 {
				span.Key = s.Keys.Flow(f.record.UID, "failures")
				r.failed = pipe.ZRangeArgs(ctx, span)
			}
			reads = append(reads, r)
		}
	}
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, store.WrapError("read flow", err)
	}
	for _, r := range reads {
		open := slices.DeleteFunc(r.open.Val(), func(z redis.Z) bool { return slices.Contains(r.failed.Val(), flowrules.Number(z.Score).String()) })
		for _, z := range open[:min(len(open), most)] {
			j := openJob(z)
			jobs = append(jobs, OpenJob{r.Flow, r.Step, r.Flow.record.jobID(&j)})
		}
	}
	return jobs, nil
}
