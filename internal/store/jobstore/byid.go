package jobstore

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// An operator selects 50 jobs and cancels, removes, reschedules, retries or edits them. Such an action by id sends
// all 50 ids in one command, and its script answers with one letter for each job, which is called the job's
// outcome. This file contains what the five actions share: it sends the ids, turns each letter into a state or an
// error, and looks in other queues for the jobs that were not found. An action on a single job, such as
// queue.Client.Cancel, is the same action with one id.

// ChangeJobs applies one action to some jobs of a queue, and returns a result for each id, in the same order. The
// effect on each job is the same as with queue.Client.Cancel, Remove, Reschedule, Retry or Edit. The jobs share
// their commands, so pass about 100 ids at most, and no id twice.
func (c *Client) ChangeJobs(ctx context.Context, queue string, ids []string, change bulkstore.Change) []bulkstore.Changed {
	results := c.changeHere(ctx, queue, ids, change)
	// Once Redis has failed, the other jobs are not searched for, because each search would wait as long.
	var outage error
	for i, id := range ids {
		r := &results[i]
		if mayHaveMoved := errors.Is(r.Err, jobdata.ErrNoJob) || errors.Is(r.Err, jobdata.ErrWrongState); !mayHaveMoved {
			continue
		}
		if outage != nil {
			r.Err = outage
			continue
		}
		r.Err = c.FollowAfter(ctx, r.Err, queue, id, func(home string) error {
			*r = c.changeHere(ctx, home, []string{id}, change)[0]
			return r.Err
		})
		if errors.Is(r.Err, jobdata.ErrUnreachable) || errors.Is(r.Err, jobdata.ErrBusy) || store.IsUnknown(r.Err) {
			outage = r.Err
		}
	}
	return results
}

// changeHere is ChangeJobs within one queue. It does not look for jobs that an operator has moved to another
// queue.
func (c *Client) changeHere(ctx context.Context, queue string, ids []string, change bulkstore.Change) []bulkstore.Changed {
	switch change.Action {
	case store.ActionCancel:
		return c.cancelHere(ctx, queue, ids)
	case store.ActionRemove:
		return c.removeHere(ctx, queue, ids, change.Force)
	case store.ActionReschedule:
		results, _ := c.rescheduleHere(ctx, queue, ids, change.Due, change.Spread)
		return results
	case store.ActionEdit:
		return c.editHere(ctx, queue, ids, change)
	case store.ActionRetry:
		var results []bulkstore.Changed
		for _, r := range c.retryHere(ctx, queue, ids, change) {
			results = append(results, bulkstore.Changed{Queue: queue, State: jobdata.Dead, Err: r.Err})
		}
		return results
	}
	panic("unknown action on jobs: " + change.Action)
}

// checkJobs validates the arguments of an action by id. It returns ErrNoJob for an empty queue, so that the
// action writes nothing there, and a misspelt queue name leaves no keys behind.
func (c *Client) checkJobs(ctx context.Context, queue string, ids []string) error {
	if err := jobdata.CheckName("queue", queue); err != nil {
		return err
	}
	for _, id := range ids {
		if err := jobdata.CheckID(id); err != nil {
			return err
		}
	}
	return c.requireJobs(ctx, queue)
}

// requireJobs returns ErrNoJob for a queue that has no job at all.
func (c *Client) requireJobs(ctx context.Context, queue string) error {
	n, err := store.RepeatRead(ctx, c.Store, func() (int64, error) {
		return c.Redis.HLen(ctx, c.Keys.Of(queue, "jobs")).Result()
	})
	if err == nil && n == 0 {
		err = jobdata.ErrNoJob
	}
	return err
}

// byID describes one action on jobs of one queue, such as a cancel. op names the action in errors.
type byID struct {
	op, queue string

	// send sends one command, and returns an outcome letter for each id. If the jobs are large, the script
	// handles only the first few, and the letter L marks the first job that it has left for later.
	send func(ids []string) (string, error)

	// read turns the letter of a job into the state that the action reports, or into the job's error.
	read func(outcome byte) (jobdata.State, error)
}

// run sends the ids, in several commands if the jobs are large, and returns a result for each id. If a command
// fails, its error becomes the result of all jobs that have no outcome yet. The caller passes the error of its own
// checks as failure. If failure is not nil, run sends nothing and returns that error for every job.
func (a byID) run(ids []string, failure error) []bulkstore.Changed {
	var outcomes string
	for failure == nil && len(outcomes) < len(ids) {
		more, err := a.send(ids[len(outcomes):])
		more, _, _ = strings.Cut(more, "L")
		if err == nil && more == "" {
			err = fmt.Errorf("%w: the outcomes of this turn are not kept", jobdata.ErrUnknown)
		}
		outcomes, failure = outcomes+more, err
	}
	results := make([]bulkstore.Changed, len(ids))
	for i, id := range ids {
		state, err := jobdata.State(""), failure
		if i < len(outcomes) {
			state, err = a.read(outcomes[i])
		}
		results[i] = bulkstore.Changed{Queue: a.queue, State: state, Err: store.Wrap(a.op, a.queue, id, err)}
	}
	return results
}

// The errors for the outcomes R and E, which have the same meaning in all scripts that change jobs by id.
var (
	errIsActive = fmt.Errorf("%w: the job is active", jobdata.ErrWrongState)
	errHasEnded = fmt.Errorf("%w: the job has ended", jobdata.ErrWrongState)
)

// FormerStates maps the outcome letter that a script returns for a changed job to the state that the job had
// before.
var FormerStates = map[byte]jobdata.State{'W': jobdata.Waiting, 'D': jobdata.Delayed, 'A': jobdata.Active, 'X': jobdata.Dead, 'C': jobdata.Completed, 'K': jobdata.Cancelled}
