package queue

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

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
	return follow(ctx, c, cmp.Or(queue, DefaultQueue), id, func(queue string) (time.Time, error) {
		return c.rescheduleOne(ctx, queue, id, delay, at)
	})
}

func (c *Client) rescheduleOne(ctx context.Context, queue, id string, delay time.Duration, at time.Time) (time.Time, error) {
	o := JobOptions{Queue: queue, ID: id, Delay: delay, At: at}
	if err := o.check(); err != nil {
		return time.Time{}, err
	}
	if err := jobdata.CheckID(id); err != nil {
		return time.Time{}, err
	}
	results, due := c.rescheduleHere(ctx, queue, []string{id}, bulkstore.DueTime{Delay: delay, At: at})
	if err := results[0].Err; err != nil {
		return time.Time{}, err
	}
	return due, nil
}

// rescheduleHere also returns the due time of the last job.
func (c *Client) rescheduleHere(ctx context.Context, queue string, ids []string, to bulkstore.DueTime) (_ []bulkstore.Changed, due time.Time) {
	o := JobOptions{Queue: queue, Delay: to.Delay, At: to.At}
	send := func(ids []string) (outcomes string, err error) {
		outcomes, due, err = c.reschedule(ctx, o, c.call.Spread, "", ids)
		return outcomes, err
	}
	read := func(outcome byte) (State, error) {
		switch outcome {
		case 'W', 'D':
			return formerStates[outcome], nil
		case 'R':
			return "", errIsActive
		case 'E':
			return "", errHasEnded
		}
		return "", cmp.Or(rescheduleRefusals[outcome], ErrNoJob)
	}
	err := o.check()
	if err == nil {
		err = c.checkJobs(ctx, queue, ids)
	}
	results := byID{"reschedule", queue, send, read}.run(ids, err)
	return results, due
}

// reschedule sends one command that gives jobs of the queue o.Queue the due time that o specifies. It returns
// an outcome letter for each id, and the due time of the last job.
func (c *Client) reschedule(ctx context.Context, o JobOptions, spread *bulkstore.Spread, from State, ids []string) (string, time.Time, error) {
	at := ""
	if !o.At.IsZero() {
		at = fmt.Sprint(jobdata.UnixMillis(o.At))
	}
	args := slices.Concat([]any{string(from), jobdata.Millis(o.Delay), at}, spread.Args(o.Queue), anys(ids))
	outcomes, err := c.sender.Do(ctx, o.Queue, sender.Command{Script: store.RescheduleScript, Args: args})
	due := jobdata.ParseInt(outcomes[strings.LastIndexByte(outcomes, ' ')+1:])
	return spread.Advance(o.Queue, outcomes), time.UnixMilli(due).UTC(), err
}

// rescheduleRefusals are the outcomes of reschedule.lua that leave a job as it is.
var rescheduleRefusals = map[byte]error{
	'T': fmt.Errorf("%w: the job has expired; a copy of it would run", ErrWrongState),
	'Q': fmt.Errorf("%w: the job would expire before it is due; run it at once", ErrWrongState),
	'G': fmt.Errorf("%w: the job waits in an ordered group, and others would overtake it; pause the group instead", ErrWrongState),
}

// rescheduleAll gives the jobs that match a filter a new due time, in steps like CancelAll. They keep their order.
func (c *Client) rescheduleAll(ctx context.Context, queue string, s State, f Filter, due bulkstore.DueTime) iter.Seq2[Progress, error] {
	return func(yield func(Progress, error) bool) {
		o := JobOptions{Queue: queue, Delay: due.Delay, At: due.At}
		var jobs int64
		err := store.Wrap("reschedule", queue, "", cmp.Or(o.check(), RetryOptions{Over: due.Over}.check()))
		if err == nil && due.Over > 0 {
			jobs, err = c.Count(ctx, queue, s, f)
		}
		if err != nil {
			yield(Progress{}, err)
			return
		}
		spread := bulkstore.NewSpread(due.Over, jobs)
		act := func(ctx context.Context, from State, ids []string) (string, error) {
			outcomes, _, err := c.reschedule(ctx, o, spread, from, ids)
			return outcomes, err
		}
		c.bulk(ctx, bulk{"reschedule", queue, s, f, []State{Waiting, Delayed}, act})(yield)
	}
}
