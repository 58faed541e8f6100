package chaos

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/load"
	"github.com/kelpiehq/kelpie/queue"
)

// Each tick of a schedule must create exactly one job, even if the sweeper dies at that moment. In a scenario with
// schedules, the run sets some that fire each second, and removes them at its end so that the queues can empty. It
// notes a first and a last tick in run.json, so that the judge knows which ticks to expect.

func scheduleName(i int) string { return fmt.Sprintf("schedule-%d", i+1) }

// setSchedules sets the schedules of the run, and records each as a call. It then waits for their first tick, so
// that the time that the sweeper needs to find a new schedule does not count as lateness.
func (r *run) setSchedules(ctx context.Context) error {
	s := r.plan.Settings
	if s.Work.Schedules == 0 {
		return nil
	}
	calls, err := history.Append(filepath.Join(r.Dir, history.ClientFile))
	if err != nil {
		return err
	}
	defer calls.Close()
	missed := queue.MissedAll
	if s.Work.MayMissTicks {
		missed = queue.MissedOnce
	}
	for i := range s.Work.Schedules {
		op := history.Op{
			T: history.Now(), Phase: history.Invoke, Client: "schedules", N: i + 1, Verb: "schedule", By: load.ByLibrary,
			Queue: s.Queues[i%len(s.Queues)], Schedule: scheduleName(i),
		}
		payload := load.Task{Op: fmt.Sprintf("%s/%d", op.Client, op.N), Run: s.Work.Longest}.Seal()
		op.Sum = history.Sum(payload)
		err := r.space.SetSchedule(ctx, queue.Schedule{
			Name: op.Schedule, Cron: "* * * * * *", Missed: missed,
			Job: queue.Request{Kind: load.Kind.Name(), Payload: payload, JobOptions: queue.JobOptions{Queue: op.Queue, MaxAttempts: s.Work.Attempts}},
		})
		if err := errors.Join(err, calls.Write(op), calls.Write(load.Ended(op, "", err))); err != nil {
			return err
		}
	}
	limit, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	r.waitForTick(limit, 0)
	r.plan.FirstTick, err = r.nextTick(ctx)
	return err
}

// stopSchedules waits for one more tick, at most until limit ends, and removes the schedules.
func (r *run) stopSchedules(ctx, limit context.Context) (err error) {
	if r.plan.Settings.Work.Schedules == 0 {
		return nil
	}
	if r.plan.LastTick, err = r.nextTick(ctx); err != nil {
		return err
	}
	r.waitForTick(limit, r.plan.LastTick)
	for i := range r.plan.Settings.Work.Schedules {
		if err := r.space.RemoveSchedule(ctx, scheduleName(i)); err != nil {
			return err
		}
	}
	return nil
}

// nextTick returns the next whole second of Redis's clock, in ms.
func (r *run) nextTick(ctx context.Context) (int64, error) {
	now, err := r.rdb.Time(ctx).Result()
	return (now.Unix() + 1) * 1000, err
}

// waitForTick waits until each schedule has fired this tick or a later one.
func (r *run) waitForTick(ctx context.Context, tick int64) {
	behind := func(s queue.ScheduleInfo) bool { return len(s.Runs) == 0 || s.Runs[0].Tick.UnixMilli() < tick }
	for history.Sleep(ctx, 250*time.Millisecond) == nil {
		if all, err := r.space.Schedules(ctx); err == nil && !slices.ContainsFunc(all, behind) {
			return
		}
	}
}
