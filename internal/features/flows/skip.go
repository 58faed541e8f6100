package flows

import (
	"context"
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file lets a user give up failed jobs, so that their flow can go on without them.
//
// Example: 1 of 100 images cannot be resized, so the step "resize" has failed and "publish" does not run. Skip
// puts a mark on the error of that job in the flow's record, and changes no queue itself. The sweeper then
// removes the dead job from its queue and counts it as skipped. "resize" is then completed, and "publish"
// starts.

// Skip gives up the failed job at index in the given step, or all failed jobs of the step if index is nil. The
// flow continues as if they had completed. Jobs that count as failed only because they wait behind a dead job
// are never skipped: they run once that dead job is skipped. Skip returns the number of skipped jobs, even if it
// also returns an error.
func (f *Flow) Skip(ctx context.Context, step string, index *int) (skipped int, err error) {
	numbers, err := f.toSkip(ctx, step, index)
	if err != nil {
		return 0, store.WrapError("skip in flow "+f.ID, err)
	}
	for page := range slices.Chunk(numbers, flowrules.PageJobs) {
		reply, err := f.send(ctx, "skip", page...)
		skipped += int(reply.Int(2))
		if err != nil {
			return skipped, store.WrapError("skip in flow "+f.ID, err)
		}
	}
	if skipped == 0 {
		err = fmt.Errorf("%w: the jobs were retried meanwhile", jobdata.ErrWrongState)
	}
	return skipped, store.WrapError("skip in flow "+f.ID, err)
}

// toSkip returns the numbers of the jobs that Skip must mark. If there is no such job, the error explains why,
// for the last job that was checked.
//
// toSkip collects all numbers before Skip marks any job. Skipping a dead job frees the jobs behind it, and one
// of those may fail at once. A search that was still going on would then skip a failure that the user has never
// seen.
func (f *Flow) toSkip(ctx context.Context, step string, index *int) (numbers []any, err error) {
	r, at := f.record, f.record.Find(step)
	isOutOfRange := func(i int) bool { return i < 0 || i >= r.Status.Steps[at].Jobs }
	switch {
	case at < 0:
		return nil, noStep(step)
	case index != nil && isOutOfRange(*index):
		return nil, fmt.Errorf("%w: step %s has no job with the index %d", jobdata.ErrNoJob, step, *index)
	case r.Cancelling:
		return nil, fmt.Errorf("%w: the flow was cancelled", jobdata.ErrWrongState)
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
			from = j.Index + 1
			switch {
			case j.Skipped && j.State == Open:
				why = "step " + step + " is skipped, so its jobs do not run"
			case jobs[i].Skipped(): // the mark counts even before the sweeper has acted on it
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
		return nil, fmt.Errorf("%w: %s", jobdata.ErrWrongState, why)
	}
	return numbers, nil
}
