package flows

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
)

// This file takes the jobs of deferred undo steps out of their queues. An undo step has "when: failed", or needs
// the completion of another undo step. flowrules/undo.go decides which steps are deferred.
//
// Example: the step "refund" follows "ship" with "when: failed". An outage makes both fail, and a user retries
// the flow. If both ran again, the order could be shipped and refunded. So the retry "defers" refund: it takes
// back the start of that step. Passes (pass.go) then "withdraw" its jobs, which means that they cancel them in
// their queue and mark them as deferred in the record. Only then does ship run again. If ship fails again,
// refund starts again with the same job ids.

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

// withdrawDeferred withdraws a page of the jobs of a deferred step, and returns the jobs that it has read and
// that had not completed. It works from the last step and the last job backwards, so that no job of a strict
// group starts because the job before it was withdrawn.
//
// It stops after the first step with which it makes progress. If a step makes none, for example because its last
// job is still active, it tries the step before. If no step makes progress, p.rerunWaits is left true, so that
// the next pass comes after a pause.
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

// withdrawPage withdraws the last page of the jobs that a deferred step may still have in its queue, and returns
// the jobs of that page that had not completed. It lowers Progress.Withdraw, the index below which jobs are
// left, but not past a job that is still unfinished in the queue. An active job is not interrupted, and a later
// pass checks it again.
//
// withdrawPage reads the queue's time before it reads the jobs from the record, and the look leaves alone any
// job that was enqueued after that time. So a look that arrives late cannot cancel a job that was enqueued after
// the step had started again.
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
	left := progress.Withdraw - len(jobs) // the new value of Withdraw if the whole page leaves the queue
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

// lastPage returns the numbers of up to a page of a step's jobs, counting down from the index below-1.
func lastPage(step, below int) (numbers []flowrules.Number) {
	for i := below - 1; i >= 0 && len(numbers) < flowrules.PageJobs; i-- {
		numbers = append(numbers, flowrules.NumberOf(step, i))
	}
	return numbers
}
