package jobstore

import (
	"context"
	"fmt"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// There are three ways to get rid of jobs. A cancel ends jobs in the state cancelled, and a removal deletes them
// from Redis. Both are given the ids of the jobs. A purge deletes all jobs of a state, and its script finds the
// jobs itself, so that a million ids need not travel to the client and back. The headers of cancel.lua and
// remove.lua explain the outcome letters that this file reads.

// cancelHere cancels jobs within one queue. The state in a result is Cancelled if the job has ended at once, and
// Active if the job's handler has yet to stop.
func (c *Client) cancelHere(ctx context.Context, queue string, ids []string) []bulkstore.Changed {
	send := func(ids []string) (string, error) { return c.Cancel(ctx, queue, "", ids) }
	read := func(outcome byte) (jobdata.State, error) {
		switch outcome {
		case 'W', 'D':
			return jobdata.Cancelled, nil
		case 'A':
			return jobdata.Active, nil
		case 'E':
			return "", errHasEnded
		}
		return "", jobdata.ErrNoJob
	}
	return byID{"cancel", queue, send, read}.run(ids, c.checkJobs(ctx, queue, ids))
}

// removeHere deletes jobs within one queue, and reports the state that each job had. It deletes an active job only
// if force is true.
func (c *Client) removeHere(ctx context.Context, queue string, ids []string, force bool) []bulkstore.Changed {
	send := func(ids []string) (string, error) { return c.Remove(ctx, queue, "", force, ids) }
	read := func(outcome byte) (jobdata.State, error) {
		switch outcome {
		case 'R':
			return "", errIsActive
		case 'F':
			return "", fmt.Errorf("%w: only its id is left, until 10 minutes after its end", jobdata.ErrWrongState)
		case 'N':
			return "", jobdata.ErrNoJob
		}
		return FormerStates[outcome], nil
	}
	return byID{"remove", queue, send, read}.run(ids, c.checkJobs(ctx, queue, ids))
}

// Cancel cancels jobs with one command, and returns an outcome letter for each id. from lists the states that
// the jobs may have, separated by spaces, or is "" for any state.
func (c *Client) Cancel(ctx context.Context, queue string, from jobdata.State, ids []string) (string, error) {
	return c.sender.Do(ctx, queue, sender.Command{Script: store.CancelScript, Args: append([]any{string(from)}, store.Args(ids)...)})
}

// Remove deletes jobs with one command, and returns an outcome letter for each id. from is the same as for Cancel.
// An active job is deleted only if force is true.
func (c *Client) Remove(ctx context.Context, queue string, from jobdata.State, force bool, ids []string) (string, error) {
	return c.sender.Do(ctx, queue, sender.Command{Script: store.RemoveScript, Args: append([]any{string(from), store.Flag(force)}, store.Args(ids)...)})
}

// purgeBatch is how many jobs purge.lua looks at in one step.
const purgeBatch = 100

// PurgeStep reports what one step of a purge has done, and where the next step continues.
type PurgeStep struct {
	Looked, Removed int64
	IsLast          bool
	From            string // the score from which the next step reads
	skip            int64  // how many jobs with that score were already examined and have stayed
}

// Purge runs one step of a purge. It examines up to 100 jobs of a span, which is a range of the list or sorted set
// of one state, and deletes the jobs that already existed when the snapshot start was taken. Pass the result of the
// previous step as before. For the first step, set only before.From, to the start of the span.
func (c *Client) Purge(ctx context.Context, queue string, span store.Span, start store.Snapshot, before PurgeStep) (step PurgeStep, _ error) {
	args := []any{span.Place, before.From, span.To, before.skip, start.Millis, purgeBatch}
	outcome, err := c.sender.Do(ctx, queue, sender.Command{Script: store.PurgeScript, Args: args})
	if err != nil {
		return step, err
	}
	var more string
	if _, err := fmt.Sscan(outcome, &step.Removed, &step.Looked, &step.skip, &more, &step.From); err != nil {
		return step, fmt.Errorf("script purge: outcome %q not understood", jobdata.Shorten(outcome, 80))
	}
	step.IsLast = more == "0"
	return step, nil
}
