package jobstore

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// A reschedule changes when waiting or delayed jobs are due, for example to postpone them until a service is back.
// The caller gives a time, or a delay that reschedule.lua adds to the time of Redis, so that the caller's clock
// does not matter. With a bulkstore.Spread, the jobs get evenly spaced due times instead of becoming due all at
// once.

// Reschedule gives one job a new due time, as queue.Client.Reschedule describes. It follows a job that was moved.
func (c *Client) Reschedule(ctx context.Context, queue, id string, to bulkstore.DueTime) (time.Time, error) {
	return follow(ctx, c, queue, id, func(queue string) (time.Time, error) { return c.rescheduleOne(ctx, queue, id, to) })
}

// rescheduleOne is Reschedule within one queue.
func (c *Client) rescheduleOne(ctx context.Context, queue, id string, to bulkstore.DueTime) (time.Time, error) {
	if err := cmp.Or(jobdata.CheckName("queue", queue), jobdata.CheckID(id), jobdata.CheckDue(to.Delay, to.At)); err != nil {
		return time.Time{}, err
	}
	results, due := c.rescheduleHere(ctx, queue, []string{id}, to, nil)
	if err := results[0].Err; err != nil {
		return time.Time{}, err
	}
	return due, nil
}

// rescheduleHere reschedules jobs within one queue. It returns a result for each id, and the new due time of the
// last job. spread may be nil.
func (c *Client) rescheduleHere(ctx context.Context, queue string, ids []string, to bulkstore.DueTime, spread *bulkstore.Spread) (_ []bulkstore.Changed, due time.Time) {
	send := func(ids []string) (outcomes string, err error) {
		outcomes, due, err = c.SendReschedule(ctx, queue, to, spread, "", ids)
		return outcomes, err
	}
	read := func(outcome byte) (jobdata.State, error) {
		switch outcome {
		case 'W', 'D':
			return FormerStates[outcome], nil
		case 'R':
			return "", errIsActive
		case 'E':
			return "", errHasEnded
		}
		return "", cmp.Or(RescheduleRefusals[outcome], jobdata.ErrNoJob)
	}
	err := cmp.Or(jobdata.CheckName("queue", queue), jobdata.CheckDue(to.Delay, to.At))
	if err == nil {
		err = c.checkJobs(ctx, queue, ids)
	}
	results := byID{"reschedule", queue, send, read}.run(ids, err)
	return results, due
}

// SendReschedule sends one command that gives jobs of a queue a new due time. It returns an outcome letter for each
// id, and the due time of the last job. It advances spread, which may be nil, so that the due times of the next
// command follow on. from lists the states that the jobs may have, or is "" for any state.
func (c *Client) SendReschedule(ctx context.Context, queue string, to bulkstore.DueTime, spread *bulkstore.Spread, from jobdata.State, ids []string) (string, time.Time, error) {
	at := ""
	if !to.At.IsZero() {
		at = fmt.Sprint(jobdata.UnixMillis(to.At))
	}
	args := slices.Concat([]any{string(from), jobdata.Millis(max(to.Delay, 0)), at}, spread.Args(queue), store.Args(ids))
	outcomes, err := c.sender.Do(ctx, queue, sender.Command{Script: store.RescheduleScript, Args: args})
	due := jobdata.ParseInt(outcomes[strings.LastIndexByte(outcomes, ' ')+1:])
	return spread.Advance(queue, outcomes), time.UnixMilli(due).UTC(), err
}

// RescheduleRefusals maps each outcome letter with which reschedule.lua refuses a job to the error that the user
// sees. A refused job keeps its due time.
var RescheduleRefusals = map[byte]error{
	'T': fmt.Errorf("%w: the job has expired; a copy of it would run", jobdata.ErrWrongState),
	'Q': fmt.Errorf("%w: the job would expire before it is due; run it at once", jobdata.ErrWrongState),
	'G': fmt.Errorf("%w: the job waits in an ordered group, and others would overtake it; pause the group instead", jobdata.ErrWrongState),
}
