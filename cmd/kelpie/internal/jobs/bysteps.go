package jobs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator may give thousands of ids to an action such as cancel or retry, and separate calls to Redis for each
// job would be slow. So the jobs are changed in steps. A step here is up to 100 jobs of one queue that share their
// calls, and has nothing to do with the steps of a flow. The results are printed after the steps have run, so that
// they appear in the order of the ids.

// stepSize is the largest number of jobs in one step.
const stepSize = 100

// namedJob is a job whose id the operator has given.
type namedJob struct {
	id     string
	queue  string             // "" if no queue has the job
	result *bulkstore.Changed // nil until the job's step has run
}

// change applies the action to some jobs, and prints what has become of each. If it returns an error, the whole run
// ends.
func (n *actionByID) change(ctx context.Context, jobs []*namedJob) (stop error) {
	for _, step := range stepsOf(jobs, n.action.Over > 0) {
		if ctx.Err() != nil {
			stop = context.Cause(ctx)
			break
		}
		if !n.runStep(context.WithoutCancel(ctx), step) {
			break
		}
	}
	// An error does not end this loop, because later jobs may have been changed, and must be named and counted.
	var failure error
	for _, job := range jobs {
		switch {
		case job.result == nil:
		case endsRun(job.result.Err):
			failure = cmp.Or(failure, job.result.Err)
		default:
			stop = cmp.Or(stop, n.report(ctx, job.id, *job.result))
		}
	}
	if failure != nil {
		return n.Explain(failure)
	}
	return stop
}

// stepsOf sorts jobs into steps, and keeps their order within each queue. If an id is given twice, it gets into two
// steps, so that the second action sees what the first has done. keepsOrder also keeps the order between the
// queues. An action with --over needs that, because it gives each job a later due time than the job before it.
func stepsOf(jobs []*namedJob, keepsOrder bool) (steps [][]*namedJob) {
	lastStep := map[string]int{} // by queue
	for _, job := range jobs {
		at, hasStep := lastStep[job.queue]
		isSame := func(other *namedJob) bool { return other.id == job.id }
		wouldOvertake := keepsOrder && at < len(steps)-1
		if !hasStep || wouldOvertake || len(steps[at]) == stepSize || slices.ContainsFunc(steps[at], isSame) {
			at = len(steps)
			lastStep[job.queue] = at
			steps = append(steps, nil)
		}
		steps[at] = append(steps[at], job)
	}
	return steps
}

// runStep gives each job of a step its result. It returns false after an error that ends the whole run.
func (n *actionByID) runStep(ctx context.Context, step []*namedJob) (goesOn bool) {
	q, ids := step[0].queue, cli.Map(step, func(job *namedJob) string { return job.id })
	var results []bulkstore.Changed
	switch {
	case q == "":
		results = cli.Map(ids, func(id string) bulkstore.Changed { return bulkstore.Changed{Err: unknownJob("", id)} })
	case n.confirm.DryRun:
		n.warnOfEachCrash(ctx, q, ids)
		results = n.lookAt(ctx, q, ids)
	default:
		n.warnOfEachCrash(ctx, q, ids)
		results = n.changes.ChangeJobs(ctx, q, ids)
		n.explainRefusals(ctx, ids, results)
	}
	for i := range results {
		step[i].result = &results[i]
	}
	return !slices.ContainsFunc(results, func(r bulkstore.Changed) bool { return endsRun(r.Err) })
}

// endsRun reports whether the error of a job would hit the other jobs too, as when Redis is unreachable.
func endsRun(err error) bool {
	return err != nil && cli.CodeOf(err) != cli.ExitNotFound && !concernsOneJob(err)
}

// warnOfEachCrash is warnOfCrashes for each job. One call first finds the jobs whose last attempt has stalled,
// because only those can get a warning.
func (n *actionByID) warnOfEachCrash(ctx context.Context, q string, ids []string) {
	if n.action.Name != store.ActionRetry {
		return
	}
	// an error is left for the retry to report
	jobs, _ := store.Of(n.client).Peek(ctx, q, cli.Map(ids, func(id string) any { return id }), 0)
	for i, job := range jobs {
		if failures := jobdata.ParseHistory(job.History).Failures(); len(failures) > 0 && failures[0].Reason == queue.ReasonStalled {
			n.warnOfCrashes(ctx, q, queue.Filter{IDs: ids[i : i+1]})
		}
	}
}

// lookAt returns the results of a dry run. It stops after the first error that ends the whole run.
func (n *actionByID) lookAt(ctx context.Context, q string, ids []string) (results []bulkstore.Changed) {
	for _, id := range ids {
		r, err := findJob(ctx, n.client, q, id)
		if err == nil {
			err = n.checkState(r)
		}
		results = append(results, bulkstore.Changed{Queue: r.Queue, State: r.State, Err: err})
		if endsRun(err) {
			break
		}
	}
	return results
}

// explainRefusals reads the jobs that were not changed, and replaces their errors with ones that name the state.
func (n *actionByID) explainRefusals(ctx context.Context, ids []string, results []bulkstore.Changed) {
	for i, result := range results {
		if !concernsOneJob(result.Err) || errors.Is(result.Err, bulkstore.ErrFlowRefuses) {
			continue
		}
		r, err := findJob(ctx, n.client, n.queue, ids[i])
		if err == nil {
			err = n.checkState(r)
		}
		results[i].Err = cmp.Or(err, result.Err)
		if endsRun(err) { // Redis has failed, and each further read would wait as long for its error
			return
		}
	}
}

// report counts and prints a job that was changed, or says why it was not. It fails if stdout fails.
func (n *actionByID) report(ctx context.Context, id string, r bulkstore.Changed) error {
	switch err := r.Err; {
	case err == nil:
		n.done[r.State]++
		if n.action.Name == store.ActionCancel && n.printIDs && !n.out.JSON && !n.confirm.DryRun {
			n.explainCancel(ctx, r.Queue, id, r.State)
		}
		return n.print(jobResult{ID: id, Queue: r.Queue, State: r.State})
	case cli.CodeOf(err) == cli.ExitNotFound:
		n.missing++
		if strings.ContainsAny(id[:1], `"[`) {
			err = fmt.Errorf("%w; write one id a line, without quotes", err)
		}
		return n.refuse("", id, err)
	}
	return n.refuse("", id, r.Err)
}
