package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// This file runs missed ticks at the request of an operator. A schedule records each series of ticks that got no
// run, which is called a gap.
//
// Suppose that a daily report has missed Monday, Tuesday and Wednesday. RunMissed stores three jobs, each due at
// its own tick. They are in an ordered group, so Tuesday's job starts only when Monday's job has ended, however
// many workers are free. One script stores the jobs and takes their ticks out of the gap. It stores no job for a
// tick that has left the gap, so a repeated request, or a request by a second operator, runs no tick twice.

// MaxMissedRuns is the most ticks that one call of RunMissed runs.
const MaxMissedRuns = schedulestore.FireBatch

// TickRange is the ticks from First to Last, both included. A zero time sets no limit. Times are compared to the
// second, because that is how people are shown a tick.
type TickRange struct{ First, Last time.Time }

// CatchUp describes the missed ticks that one request runs.
type CatchUp struct {
	Runs []queue.ScheduleRun // the oldest tick first
	Left int                 // missed ticks of the range that need another request; a gap counts up to cron.MaxCount

	record schedulestore.ScheduleRecord
	ticks  []schedulestore.Tick
}

// Queue returns the queue of the runs.
func (c CatchUp) Queue() string { return c.record.Queue }

// Kind returns the kind of the runs.
func (c CatchUp) Kind() string { return c.record.JobHeader().Kind }

// PlanMissed returns the runs that RunMissed would start now. It changes nothing. It returns queue.ErrWrongState if
// there are such runs, but they must not start yet.
func PlanMissed(ctx context.Context, client *queue.Client, name string, within TickRange) (c CatchUp, err error) {
	if !within.Last.IsZero() && within.Last.Unix() < within.First.Unix() {
		return c, fmt.Errorf("the range of ticks ends at %s, before its first tick %s%w", formatTick(within.Last), formatTick(within.First), jobdata.BadInput)
	}
	s, err := client.Schedule(ctx, name)
	if err != nil || len(s.Gaps) == 0 {
		return c, err
	}
	c.record, err = schedulestore.Of(client).Schedule(ctx, name)
	if err != nil {
		return c, store.WrapError("read schedule "+name, err)
	}
	times, err := cron.Parse(c.record.Cron, c.record.Zone, time.UnixMilli(c.record.Start))
	if err != nil {
		return c, conflict("schedule " + name + " has just been changed or removed")
	}
	for _, gap := range s.Gaps {
		c.add(times, gap, within)
	}
	if len(c.Runs) == 0 {
		return c, nil
	}
	// A dead job must not hold up the later ticks, unless the schedule has asked for that with its own order.
	if len(c.Runs) > 1 {
		s.Job.Group, s.Job.Order = cmp.Or(s.Job.Group, name), cmp.Or(s.Job.Order, queue.OrderSkipDead)
	}
	job, err := queuecontrol.Private.Definition(s.Schedule)
	for i := range c.ticks {
		c.ticks[i].ScheduleDefinition = job
	}
	if err != nil {
		return c, err
	}
	live, err := nodestore.Of(client).Nodes(ctx)
	return c, cmp.Or(err, CheckCatchUp(&s, live))
}

// add adds the ticks of a gap that are within a range, as far as they fit into one call to Redis.
func (c *CatchUp) add(times *cron.Expression, gap queue.ScheduleGap, within TickRange) {
	after, last := gap.First.Add(-time.Nanosecond), gap.Last
	if within.First.After(after) {
		after = within.First.Truncate(time.Second).Add(-time.Nanosecond)
	}
	if !within.Last.IsZero() && within.Last.Unix() < last.Unix() {
		last = within.Last.Truncate(time.Second).Add(time.Second - time.Nanosecond)
	}
	_, count := times.Last(after, last, 0)
	most := min(MaxMissedRuns, store.MaxBatchBytes/max(len(c.record.Payload), 1))
	ticks := times.Ticks(after, min(count, most-len(c.Runs)))
	c.Left += count - len(ticks)
	var before int64
	for _, tick := range ticks {
		id := uuid.Must(uuid.NewV7()).String() + schedulestore.CatchUpSuffix // crypto/rand never fails
		c.Runs = append(c.Runs, queue.ScheduleRun{Tick: tick.In(times.Zone()), JobID: id, State: queue.Waiting})
		c.ticks = append(c.ticks, schedulestore.Tick{After: before, At: tick.UnixMilli(), JobID: id})
		before = tick.UnixMilli()
	}
}

// CheckCatchUp returns queue.ErrWrongState if the missed ticks of a schedule must wait. live are the live nodes.
func CheckCatchUp(s *queue.ScheduleInfo, live []nodestore.NodeInfo) error {
	// One request at a time keeps the ticks in order, and limits the jobs that a very long gap can add.
	isOpenCatchUp := func(run queue.ScheduleRun) bool {
		isOpen := run.State == queue.Waiting || run.State == queue.Delayed || run.State == queue.Active
		return isOpen && strings.HasSuffix(run.JobID, schedulestore.CatchUpSuffix)
	}
	if slices.ContainsFunc(s.Runs, isOpenCatchUp) {
		return conflict("schedule " + s.Name + " is still running earlier missed ticks; try again when their jobs have ended")
	}
	if host := cronqueue.Host(s.Job.Queue); host != "" && !HasAgent(s, live) {
		return conflict("the agent of " + host + " is away, and may have run these ticks by itself; try again when it is back")
	}
	return nil
}

// RunMissed starts a job for each missed tick of a schedule within a range, up to MaxMissedRuns. It is safe to
// repeat. Unless the overlap policy is allow, it returns queue.ErrWrongState while the last run has not ended.
func RunMissed(ctx context.Context, client *queue.Client, name string, within TickRange) (CatchUp, error) {
	c, err := PlanMissed(ctx, client, name, within)
	if err != nil || len(c.Runs) == 0 {
		return CatchUp{}, err
	}
	if err := store.Of(client).Register(ctx, c.Queue()); err != nil {
		return CatchUp{}, err
	}
	results, err := c.fire(ctx, client)
	if err != nil {
		return CatchUp{}, store.WrapError("run the missed ticks of schedule "+name, err)
	}
	planned := c.Runs
	c.Runs = nil
	for i, r := range results {
		switch r.Outcome {
		case schedulestore.TickFired, schedulestore.TickStale: // stale: the reply was lost, and the call was sent again
			c.Runs = append(c.Runs, planned[i])
		case schedulestore.TickSkipped:
			return CatchUp{}, conflict(fmt.Sprintf("job %s of schedule %s has not ended, and the overlap policy is %s; try again when it has ended", r.LastJob, name, c.record.Overlap))
		}
	}
	return c, nil
}

// fire sends the ticks to Redis. Redis blocks them if the last job has expired but still waits. Such a job will
// never run, so fire cancels it and sends the ticks again.
func (c CatchUp) fire(ctx context.Context, client *queue.Client) ([]schedulestore.TickResult, error) {
	schedules := schedulestore.Of(client)
	results, err := schedules.Fire(ctx, c.Queue(), schedulestore.ManualRun, c.ticks)
	at := slices.IndexFunc(results, func(r schedulestore.TickResult) bool { return r.Outcome == schedulestore.TickBlocked })
	if at < 0 {
		return results, err
	}
	_, err = client.Cancel(ctx, c.Queue(), results[at].LastJob)
	if err != nil && !errors.Is(err, queue.ErrNoJob) && !errors.Is(err, queue.ErrWrongState) {
		return nil, err
	}
	for i := range c.ticks {
		c.ticks[i].Anyway = true
	}
	return schedules.Fire(ctx, c.Queue(), schedulestore.ManualRun, c.ticks)
}
