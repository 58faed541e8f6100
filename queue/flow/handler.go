package flow

import (
	"context"
	"fmt"
	"iter"

	"github.com/kelpiehq/kelpie/internal/features/flows"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Attempt is the job that a handler has got: a *queue.Job, *queue.Claim or *queue.Info.
type Attempt = store.Attempt

// Add adds a job to a step that the step of j has in AddsTo. in is encoded as JSON, but a []byte is
// sent as it is. Added jobs count only if this attempt completes the job, so a repeat doubles none.
//
// Return its error from the handler: the job is then dead. One attempt can add 10,000 jobs and 1 MiB.
// For more, add a job for the rest to the own step.
func Add[In any](j Attempt, step string, in In) error {
	r, err := queue.Define[In](step).Request(in)
	if err != nil {
		return queue.Discard(err)
	}
	return store.AddJob(j, step, r.Payload)
}

// Input is a job of an earlier step.
type Input[Out any] struct {
	Index  int // within its step, from 0
	ID     string
	State  State  // Completed, unless the reader's step has another When or the job was Skipped
	Result Out    // the zero value if the job gave none
	Error  string // why it has failed

	Skipped bool // it is Failed and a user has given it up, or it is Open and its step is skipped
}

// Results yields the jobs of a step that the step of j has in Inputs, in the order of their indexes.
// Results are decoded from JSON, unless Out is []byte. It reads them in pages.
//
// An error is the last value. Return it from the handler: the job runs again later if Redis is away,
// and is dead if the error would stay.
func Results[Out any](ctx context.Context, j Attempt, step string) iter.Seq2[Input[Out], error] {
	return func(yield func(Input[Out], error) bool) {
		if step == "" { // for package flows that means all steps
			yield(Input[Out]{}, queue.Discard(fmt.Errorf("read inputs: the step has no name%w", store.BadInput)))
			return
		}
		for job, err := range flows.AllInputs(ctx, j, step) {
			in := Input[Out]{Index: job.Index, ID: job.ID, State: job.State, Error: job.Error, Skipped: job.Skipped}
			if len(job.Result) > 0 {
				if in.Result, err = queue.Define[Out](step).Decode(job.Result); err != nil {
					err = queue.Discard(fmt.Errorf("result %d of step %s cannot be decoded: %w%w", job.Index, step, err, store.BadInput))
				}
			}
			if !yield(in, err) || err != nil {
				return
			}
		}
	}
}

// Result is Results for a step with exactly one job, which has completed. Otherwise it returns an error.
func Result[Out any](ctx context.Context, j Attempt, step string) (out Out, err error) {
	var all []Input[Out]
	for in, err := range Results[Out](ctx, j, step) {
		if err != nil {
			return out, err
		}
		if all = append(all, in); len(all) > 1 {
			break
		}
	}
	switch {
	case len(all) != 1:
		return out, queue.Discard(fmt.Errorf("step %s does not have exactly one job: use Results%w", step, store.BadInput))
	case all[0].State != Completed:
		return out, queue.Discard(fmt.Errorf("%w: the job of step %s has not completed: use Results", queue.ErrWrongState, step))
	}
	return all[0].Result, nil
}
