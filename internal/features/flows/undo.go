package flows

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
)

// This file takes the jobs of deferred undo steps out of their queues. flowrules/undo.go has the rule.

// DeferredSteps returns the names of the undo steps that a retry has deferred, and that have not
// started again.
func (f *Flow) DeferredSteps() (names []string) {
	for i, p := range f.record.Status.Steps {
		if p.Deferred {
			names = append(names, f.Steps[i].Name)
		}
	}
	return names
}

// DeferredByRetry returns the names of the undo steps that a retry would defer.
func (f *Flow) DeferredByRetry() []string { return f.namesOf(f.record.DeferredByRetry()) }

// withdrawDeferred handles a page of jobs, and returns them. The last jobs come first, so that none starts
// behind a gap in a strict group.
func (p *pass) withdrawDeferred(ctx context.Context) (all []flowrules.Job, err error) {
	for step, progress := range slices.Backward(p.Status.Steps) {
		if progress.Withdraw == 0 {
			continue
		}
		jobs, err := p.withdrawPage(ctx, step)
		all = append(all, jobs...)
		p.rerunWaits = p.Status.Steps[step].Withdraw == progress.Withdraw
		if err != nil || !p.rerunWaits {
			return all, err
		}
	}
	return all, nil
}

// withdrawPage reads the time of the queue before the jobs. So a late look cannot take a job that was
// enqueued after the step had started again.
func (p *pass) withdrawPage(ctx context.Context, step int) ([]flowrules.Job, error) {
	name, progress := p.Plan.Steps[step].Queue, &p.Status.Steps[step]
	if !p.onQueue(ctx, name, func(ctx context.Context) error {
		now, err := p.store.NowOf(ctx, name)
		p.withdrawsUntil = now.UnixMilli()
		return err
	}) {
		return nil, nil
	}
	jobs, current, err := p.readJobs(ctx, lastPage(step, progress.Withdraw))
	if !current {
		return nil, err
	}
	left := progress.Withdraw - len(jobs)
	jobs = slices.DeleteFunc(jobs, func(j flowrules.Job) bool { return j.Completed })
	var found []flowrules.Found
	if len(jobs) > 0 {
		p.onQueue(ctx, name, func(ctx context.Context) (err error) {
			found, err = p.look(ctx, name, jobs)
			return err
		})
	}
	for i, j := range jobs {
		if i >= len(found) || p.hasFullSave() || !p.Withdrawn(j, found[i], &p.Decisions) {
			left = max(left, j.Number.Index()+1)
		}
	}
	progress.Withdraw = left
	return jobs, nil
}

// lastPage returns the numbers of a page of a step's jobs below an index, the last one first.
func lastPage(step, below int) (numbers []flowrules.Number) {
	for i := below - 1; i >= 0 && len(numbers) < flowrules.PageJobs; i-- {
		numbers = append(numbers, flowrules.NumberOf(step, i))
	}
	return numbers
}
