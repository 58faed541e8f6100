package queue

import (
	"cmp"
	"context"
	"iter"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// A job's due time can be changed after its enqueue, for example to send a reminder a day later, or to run a
// delayed job at once. Users reschedule one job by its id. Kelpie's own commands also reschedule all jobs that
// match a filter, and reach rescheduleAll through Client.EditAll.

// Reschedule changes when a waiting or delayed job is due, and returns the new due time. The job becomes due at
// the time at. If at is zero, the job becomes due after delay, by Redis's clock. An empty queue name stands for
// DefaultQueue.
//
// If the job has already had an attempt, or was started by a schedule, its handler still sees the original
// DueAt, because handlers use that time to tell which day they work on. If such a job is postponed, its expiry
// counts from the new due time.
//
// The errors are:
//
//   - ErrNoJob: the job does not exist.
//   - ErrWrongState: the job is active or has ended, or it keeps its original DueAt and either has expired or
//     would expire before the new due time.
//   - ErrUnknown: Redis did not reply, so the job may or may not have been rescheduled.
func (c *Client) Reschedule(ctx context.Context, queue, id string, delay time.Duration, at time.Time) (time.Time, error) {
	return c.jobs.Reschedule(ctx, cmp.Or(queue, DefaultQueue), id, bulkstore.DueTime{Delay: delay, At: at})
}

// rescheduleAll gives the jobs that match a filter a new due time, in steps like CancelAll. The jobs keep their
// order. If due.Over is set, rescheduleAll first counts the jobs, so that it can spread their due times evenly over
// that duration.
func (c *Client) rescheduleAll(ctx context.Context, queue string, s State, f Filter, due bulkstore.DueTime) iter.Seq2[Progress, error] {
	return func(yield func(Progress, error) bool) {
		var jobs int64
		err := store.Wrap("reschedule", queue, "", cmp.Or(jobdata.CheckDue(due.Delay, due.At), bulkstore.CheckOver(due.Over)))
		if err == nil && due.Over > 0 {
			jobs, err = c.Count(ctx, queue, s, f)
		}
		if err != nil {
			yield(Progress{}, err)
			return
		}
		spread := bulkstore.NewSpread(due.Over, jobs)
		act := func(ctx context.Context, from State, ids []string) (string, error) {
			outcomes, _, err := c.jobs.SendReschedule(ctx, queue, due, spread, from, ids)
			return outcomes, err
		}
		c.bulk(ctx, bulk{"reschedule", queue, s, f, []State{Waiting, Delayed}, act})(yield)
	}
}
