package jobstore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/internal/store/sender"
)

// retryBatch is the largest number of jobs that Retry sends to Redis in one command. Retry splits a longer list
// of ids by itself.
const retryBatch = 100

// Retry retries dead jobs by id, as queue.Client.Retry describes. It follows the jobs that were moved.
func (c *Client) Retry(ctx context.Context, queue string, ids []string, o bulkstore.Change) []sender.Result {
	results := c.retryHere(ctx, queue, ids, o)
	for i, r := range results {
		if errors.Is(r.Err, jobdata.ErrNoJob) && jobdata.CheckID(r.ID) == nil {
			results[i].Err = c.FollowAfter(ctx, r.Err, queue, r.ID, func(queue string) error {
				return c.retryHere(ctx, queue, []string{r.ID}, o)[0].Err
			})
		}
	}
	return results
}

// retryHere is Retry within one queue. It does not look for jobs that an operator has moved to another
// queue.
func (c *Client) retryHere(ctx context.Context, queue string, ids []string, o bulkstore.Change) []sender.Result {
	o.Spread = cmp.Or(o.Spread, bulkstore.NewSpread(o.Due.Over, int64(len(ids))))
	r := c.NewRetrier(queue, o)
	err := cmp.Or(jobdata.CheckName("queue", queue), o.CheckRetry())
	if err == nil {
		err = c.requireJobs(ctx, queue)
	}
	if err != nil {
		return r.failed(ids, err)
	}
	if len(ids) > 1 && slices.ContainsFunc(ids, isOfFlow) {
		return r.workFirst(ctx, ids)
	}
	return r.All(ctx, ids)
}

func isOfFlow(id string) bool { return strings.HasPrefix(id, jobdata.FlowJobPrefix) }

// Retrier contains the state of one call that retries dead jobs of one queue.
type Retrier struct {
	client  *Client
	queue   string
	options bulkstore.Change
	over    map[string]error // by id: why their flows have refused jobs
}

// NewRetrier returns a Retrier for valid options, whose Spread must be set.
func (c *Client) NewRetrier(queue string, o bulkstore.Change) *Retrier {
	o.Resumed = cmp.Or(o.Resumed, bulkstore.NewResumedFlows())
	return &Retrier{client: c, queue: queue, options: o}
}

// workFirst retries jobs like retry.all, but retries the undo jobs of flows last. The results are still in the
// order of ids.
func (r *Retrier) workFirst(ctx context.Context, ids []string) []sender.Result {
	undo, byID := bulkstore.NewUndoJobs(), map[string][]sender.Result{} // an id may be given twice
	keep := func(results []sender.Result) {
		for _, result := range results {
			byID[result.ID] = append(byID[result.ID], result)
		}
	}
	for page := range slices.Chunk(ids, retryBatch) {
		work, err := undo.Take(ctx, r.client.Store, r.queue, page)
		if err != nil {
			keep(r.failed(page, err))
			continue
		}
		keep(r.All(ctx, work))
	}
	for _, page := range undo.All() {
		keep(r.All(ctx, page))
	}
	results := make([]sender.Result, len(ids))
	for i, id := range ids {
		results[i], byID[id] = byID[id][0], byID[id][1:]
	}
	return results
}

// All retries the jobs in batches, and returns a result for each id.
func (r *Retrier) All(ctx context.Context, ids []string) []sender.Result {
	results := make([]sender.Result, 0, len(ids))
	for rest := ids; len(rest) > 0; rest = ids[len(results):] {
		results = append(results, r.batch(ctx, rest[:min(len(rest), retryBatch)])...)
	}
	return results
}

// failed gives each job the same error.
func (r *Retrier) failed(ids []string, err error) []sender.Result {
	results := make([]sender.Result, len(ids))
	for i, id := range ids {
		results[i] = sender.Result{ID: id, Err: store.Wrap("retry", r.queue, id, err)}
	}
	return results
}

// RetryRefusals are the outcomes of revive.lua that leave a job dead.
var RetryRefusals = map[byte]error{
	'D': jobdata.ErrDuplicate,
	'F': bulkstore.ErrFlowRefuses, // send adds it
	'X': fmt.Errorf("%w: the job has expired", jobdata.ErrWrongState),
	'E': fmt.Errorf("%w: the job would expire before it is due; retry it at once", jobdata.ErrWrongState),
	'S': fmt.Errorf("%w: a newer job has replaced it", jobdata.ErrWrongState),
}

// batch retries jobs with one command. It may return results for the first ids only, because Redis stops early
// if the jobs are large. The caller then sends the rest again.
func (r *Retrier) batch(ctx context.Context, ids []string) (results []sender.Result) {
	defer func() { r.NameFlows(results) }()
	outcomes, err := r.Send(ctx, ids)
	for i, id := range ids {
		result := sender.Result{ID: id}
		switch {
		case err != nil:
			result.Err = store.Wrap("retry", r.queue, id, err)
		case outcomes[i] == 'L':
			return results
		case RetryRefusals[outcomes[i]] != nil:
			result.Err = store.Wrap("retry", r.queue, id, RetryRefusals[outcomes[i]])
		case outcomes[i] != 'O':
			result.Err = store.Wrap("retry", r.queue, id, jobdata.ErrNoJob)
		}
		results = append(results, result)
	}
	return results
}

// NameFlows replaces the general error of each job that its flow has refused with an error that names the flow.
func (r *Retrier) NameFlows(results []sender.Result) {
	for i, result := range results {
		if why := r.over[result.ID]; why != nil && errors.Is(result.Err, bulkstore.ErrFlowRefuses) {
			results[i].Err = store.Wrap("retry", r.queue, result.ID, why)
		}
	}
	r.over = nil
}

// Send retries jobs, and returns an outcome letter for each id. It does not revive a job that its flow takes
// over or refuses. The jobs of a cancelled or removed flow stay dead until the sweeper removes them.
func (r *Retrier) Send(ctx context.Context, ids []string) (string, error) {
	unlock, err := bulkstore.Of(r.client).LockFlows(ctx, ids)
	if err != nil {
		return "", err
	}
	defer unlock()
	decided, err := bulkstore.Of(r.client).HandOver(ctx, r.queue, ids, r.options.Resumed)
	if err != nil {
		return "", err
	}
	outcomes, err := r.revive(ctx, slices.DeleteFunc(slices.Clone(ids), func(id string) bool {
		_, isDecided := decided[id]
		return isDecided
	}))
	if err != nil || len(decided) == 0 {
		return outcomes, err
	}
	for i, id := range ids {
		if result, isDecided := decided[id]; isDecided {
			outcomes = outcomes[:i] + outcomeOf(result) + outcomes[i:]
		}
	}
	maps.Copy(decided, r.over)
	r.over = decided
	return outcomes, nil
}

// outcomeOf returns the letter for a result of HandOver.
func outcomeOf(result error) string {
	switch {
	case result == nil:
		return "O"
	case errors.Is(result, bulkstore.ErrFlowRefuses):
		return "F"
	}
	return "N"
}

// revive sends one command, and returns a letter for each id.
func (r *Retrier) revive(ctx context.Context, ids []string) (string, error) {
	priority := ""
	if r.options.Priority != nil {
		priority = strconv.Itoa(*r.options.Priority)
	}
	if r.options.FromStart {
		priority += "v"
	}
	if r.options.KeepAfterEnd {
		priority += "k"
	}
	m := sender.Command{Script: store.ReviveScript, Args: slices.Concat([]any{priority}, r.options.Spread.Args(r.queue), store.Args(ids))}
	outcomes, err := r.client.sender.Do(ctx, r.queue, m)
	outcomes = r.options.Spread.Advance(r.queue, outcomes)
	if err == nil && len(outcomes) != len(ids) {
		return "", fmt.Errorf("%w: the outcomes of this turn are not kept", jobdata.ErrUnknown)
	}
	var revived []string
	for i, id := range ids[:min(len(ids), len(outcomes))] {
		if outcomes[i] == 'O' && isOfFlow(id) {
			revived = append(revived, id)
		}
	}
	bulkstore.Of(r.client).ResumeFlows(ctx, revived, r.options.Resumed)
	return outcomes, err
}
