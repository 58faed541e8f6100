package flows

import (
	"context"
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Skip gives up the failed job at index in the given step, or all failed jobs of the step if index is nil.
// The flow continues as if they had completed. Held jobs are never skipped: they run once the dead job ahead
// of them is skipped. Skip returns the number of skipped jobs, even if it also returns an error.
func (f *Flow) Skip(ctx context.Context, step string, index *int) (skipped int, err error) {
	numbers, err := f.toSkip(ctx, step, index)
	if err != nil {
		return 0, store.WrapError("skip in flow "+f.ID, err)
	}
	for page := range slices.Chunk(numbers, flowrules.PageJobs) {
		reply, err := f.send(ctx, "skip", page...)
		if skipped += int(reply.Int(2)); err != nil {
			return skipped, store.WrapError("skip in flow "+f.ID, err)
		}
	}
	if skipped == 0 {
		err = fmt.Errorf("%w: the jobs were retried meanwhile", store.ErrWrongState)
	}
	return skipped, store.WrapError("skip in flow "+f.ID, err)
}

// toSkip returns the numbers of the jobs. It finds all of them first, since a job that a skip frees may fail at once.
func (f *Flow) toSkip(ctx context.Context, step string, index *int) (numbers []any, err error) {
	r, at := f.record, f.record.Find(step)
	switch {
	case at < 0:
		return nil, noStep(step)
	case index != nil && (*index < 0 || *index >= r.Status.Steps[at].Jobs):
		return nil, fmt.Errorf("%w: step %s has no job with the index %d", store.ErrNoJob, step, *index)
	case r.Cancelling:
		return nil, fmt.Errorf("%w: the flow was cancelled", store.ErrWrongState)
	}
	why := "step " + step + " has no failed job"
	for from, more := 0, true; more; {
		var page []flowrules.Number
		if index != nil {
			page = []flowrules.Number{flowrules.NumberOf(at, *index)}
		} else if page, err = r.failures(ctx, at, from); err != nil {
			return nil, err
		}
		jobs, _, err := r.readJobs(ctx, page)
		if err != nil {
			return nil, err
		}
		for i, j := range r.describe(jobs) {
			switch from = j.Index + 1; {
			case j.Skipped && j.State == Open:
				why = "step " + step + " is skipped, so its jobs do not run"
			case jobs[i].Skipped(): // also before the sweeper has acted on that
				why = fmt.Sprintf("job %d of step %s is skipped already", j.Index, step)
			case j.State != Failed:
				why = fmt.Sprintf("job %d of step %s is %s, and only a failed job can be skipped", j.Index, step, j.State)
			case j.Held:
				why = fmt.Sprintf("job %d of step %s is %s; skip or retry that one", j.Index, step, j.Error)
			default:
				numbers = append(numbers, int(flowrules.NumberOf(at, j.Index)))
			}
		}
		more = index == nil && len(jobs) > 0
	}
	if len(numbers) == 0 {
		return nil, fmt.Errorf("%w: %s", store.ErrWrongState, why)
	}
	return numbers, nil
}
