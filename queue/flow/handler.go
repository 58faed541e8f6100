package flow

import (
	"context"
	"fmt"
	"iter"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/queue"
)

// A job of a flow often works with the other steps. For example, it finds the images that a later batch must
// resize, or it needs the results of an earlier step. Its handler calls Add to create such jobs, and Results or
// Result to read such results.

// Attempt is the job that a handler has received: a *queue.Job, *jobrun.Claim or *queue.Info.
type Attempt = jobrun.Attempt

// Add adds a job with the input in to a step of the flow. Call it from a handler, with the handler's job as j.
// The step of j must name the target step in Step.AddsTo. in is encoded as JSON, except that a []byte is sent
// unchanged.
//
// The added jobs join the flow only if this attempt completes its job, so a retry does not add them twice. One
// attempt can add up to 10,000 jobs and 1 MiB. If you have more, also add a job to the handler's own step, and
// let that job add the rest.
//
// If Add returns an error, return that error from the handler. The job then fails for good, without retries.
func Add[In any](j Attempt, step string, in In) error {
	r, err := queue.Define[In](step).Request(in)
	if err != nil {
		return queue.Discard(err)
	}
	return jobrun.AddJob(j, step, r.Payload)
}

// Input is a job of an earlier step, with its result, as Results returns it.
type Input[Out any] struct {
	Index  int // the position of the job within its step, from 0
	ID     string
	State  State  // Completed, unless the reading step has When(Failed) or When(Ended), or Skipped is true
	Result Out    // the zero value if the job set no result
	Error  string // why the job has failed

	// Skipped is true if a user has given up the failed job with Skip (State is Failed), or if the job never
	// ran because its whole step was skipped (State is Open).
	Skipped bool
}

// Results iterates over the jobs of an earlier step and their results, in the order of their indexes. Call it
// from a handler, with the handler's job as j. The step of j must name the earlier step in Step.Inputs. Results
// are decoded from JSON, unless Out is []byte. They are read in pages, so a large batch need not fit in memory.
//
// An error ends the iteration. Return that error from the handler: if Redis was unreachable, the job runs again
// later, and if a retry would not help, the job fails for good.
func Results[Out any](ctx context.Context, j Attempt, step string) iter.Seq2[Input[Out], error] {
	return func(yield func(Input[Out], error) bool) {
		if step == "" { // for package flows that means all steps
			yield(Input[Out]{}, queue.Discard(fmt.Errorf("read inputs: the step has no name%w", jobdata.BadInput)))
			return
		}
		for job, err := range flows.AllInputs(ctx, j, step) {
			in := Input[Out]{Index: job.Index, ID: job.ID, State: job.State, Error: job.Error, Skipped: job.Skipped}
			if len(job.Result) > 0 {
				if in.Result, err = queue.Define[Out](step).Decode(job.Result); err != nil {
					err = queue.Discard(fmt.Errorf("result %d of step %s cannot be decoded: %w%w", job.Index, step, err, jobdata.BadInput))
				}
			}
			if !yield(in, err) || err != nil {
				return
			}
		}
	}
}

// Result returns the result of an earlier step that consists of exactly one job. It returns an error if the
// step has another number of jobs, or if its job has not completed. Use Results for such a step. As with
// Results, return the error from the handler.
func Result[Out any](ctx context.Context, j Attempt, step string) (out Out, err error) {
	var all []Input[Out]
	for in, err := range Results[Out](ctx, j, step) {
		if err != nil {
			return out, err
		}
		all = append(all, in)
		if len(all) > 1 {
			break
		}
	}
	switch {
	case len(all) != 1:
		return out, queue.Discard(fmt.Errorf("step %s does not have exactly one job: use Results%w", step, jobdata.BadInput))
	case all[0].State != Completed:
		return out, queue.Discard(fmt.Errorf("%w: the job of step %s has not completed: use Results", queue.ErrWrongState, step))
	}
	return all[0].Result, nil
}
