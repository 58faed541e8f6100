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

// After an operator has fixed the cause of a failure, she retries the dead jobs. For an ordinary job that takes one
// call of revive.lua, which gives the job its attempts back and makes it waiting or delayed. A job of a flow needs
// more care, because the flow has its own record of the job. So the retry first asks the flow, which may refuse the
// job or take over its retry, and afterwards tells the flow which jobs run again. Package bulkstore contains these
// calls to flows.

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

// Retrier contains the state of one call that retries dead jobs of one queue. A bulk retry uses the same Retrier
// for all its pages.
type Retrier struct {
	client  *Client
	queue   string
	options bulkstore.Change
	over    map[string]error // by job id: the answers of bulkstore.Store.HandOver, kept for NameFlows
}

// NewRetrier returns a Retrier for a queue. The caller must have validated the options o, and must have set
// o.Spread if the jobs are to be spread over time.
func (c *Client) NewRetrier(queue string, o bulkstore.Change) *Retrier {
	o.Resumed = cmp.Or(o.Resumed, bulkstore.NewResumedFlows())
	return &Retrier{client: c, queue: queue, options: o}
}

// workFirst retries jobs like All, but retries the undo jobs of flows last. An undo job reverses the work of a step
// that has failed. It must not run if that work is retried too, and its flow knows this only after the other jobs
// were retried. The results are still in the order of ids.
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

// RetryRefusals maps each outcome letter with which a retry refuses a job to the error that the user sees. A
// refused job stays dead.
var RetryRefusals = map[byte]error{
	'D': jobdata.ErrDuplicate,
	'F': bulkstore.ErrFlowRefuses, // this letter comes from Retrier.Send, and the others from revive.lua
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

// NameFlows improves the errors of the jobs that their flows have refused. The outcome letter F gives only a
// general error, which NameFlows replaces with the error that names the flow. It then forgets the errors that Send
// has collected.
func (r *Retrier) NameFlows(results []sender.Result) {
	for i, result := range results {
		if why := r.over[result.ID]; why != nil && errors.Is(result.Err, bulkstore.ErrFlowRefuses) {
			results[i].Err = store.Wrap("retry", r.queue, result.ID, why)
		}
	}
	r.over = nil
}

// Send retries one batch of jobs, and returns an outcome letter for each id. It first locks the flows to which the
// jobs belong, and lets these flows decide. Only the jobs that no flow takes over or refuses are sent to
// revive.lua. The jobs of a cancelled or removed flow stay dead until the sweeper removes them.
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

// outcomeOf turns a flow's decision from bulkstore.Store.HandOver into an outcome letter: O if the flow retries the
// job, F if the flow refuses the job, and N if there is no such dead job.
func outcomeOf(result error) string {
	switch {
	case result == nil:
		return "O"
	case errors.Is(result, bulkstore.ErrFlowRefuses):
		return "F"
	}
	return "N"
}

// revive calls revive.lua once, and returns an outcome letter for each id. It also resumes the flows of the jobs
// that it has revived.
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
