package flows

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// Outdated selects, in List, the completed flows that have an outdated step.
const Outdated = flowrules.Outdated

// OutdatedSteps returns the names of the outdated steps.
func (i Info) OutdatedSteps() (names []string) {
	for _, s := range i.Steps {
		if s.Outdated {
			names = append(names, s.Name)
		}
	}
	return names
}

// StepsAfterFailure returns the names of the steps that are outdated, or that a retry of the flow would make
// outdated.
func (f *Flow) StepsAfterFailure() []string { return f.namesOf(f.record.AfterFailure()) }

// StepsAfterRevival returns the names of the steps that are outdated, or that become outdated because dead
// jobs of the flow have just been retried.
func (f *Flow) StepsAfterRevival() []string { return f.namesOf(f.record.AfterRevival()) }

func (f *Flow) namesOf(steps []bool) (names []string) {
	for i, fits := range steps {
		if fits {
			names = append(names, f.Steps[i].Name)
		}
	}
	return names
}

// RetryOutdated is like Retry, but also runs the outdated steps again, including those that this retry makes
// outdated. Unlike Retry, it also works on a completed flow.
func (f *Flow) RetryOutdated(ctx context.Context) error {
	if f.record.Cancelling || len(f.StepsAfterFailure()) == 0 && f.State == Completed {
		return f.Retry(ctx) // which says why not
	}
	var err error
	why := f.record.CheckRerun()
	if why == "" {
		mark := f.record.Mark
		if _, err = f.send(ctx, "rerun"); err == nil && f.record.Mark != mark && f.record.HasOutdated() {
			why = f.record.CheckRerun() // the flow has changed since the first check
		}
	}
	if why != "" {
		err = fmt.Errorf("%w: %s", store.ErrWrongState, why)
	}
	return store.WrapError("retry flow "+f.ID, err)
}

// prepareRerun does a page of the work before an outdated step can start again.
func (p *pass) prepareRerun(ctx context.Context) error {
	step := p.NextRerun()
	if step < 0 {
		return nil
	}
	progress := &p.Status.Steps[step]
	var err error
	if progress.Rerun.Old > 0 {
		err = p.renew(ctx, step, progress.Rerun.Old)
	} else if progress.Rerun.Adders != nil {
		var jobs []flowrules.Job
		var current bool
		jobs, current, err = p.readJobs(ctx, p.span(step, progress.Rerun.Read))
		for i := 0; current && i < len(jobs); i++ {
			p.Sift(jobs[i], &p.Decisions)
		}
	}
	p.EndRerun(step)
	return err
}

// renew replaces the last jobs below an index. It stops at one that has not left its queue.
func (p *pass) renew(ctx context.Context, step, below int) error {
	var kept []flowrules.Number
	jobs, current, err := p.readJobs(ctx, lastPage(step, below))
	for _, j := range jobs {
		if j.Completed {
			kept = append(kept, j.Number.KeptAt())
		}
	}
	var payloads []flowrules.Job
	if current {
		payloads, current, err = p.readJobs(ctx, kept)
	}
	if !current {
		return err
	}
	gone, name := 0, p.Plan.Steps[step].Queue
	p.onQueue(ctx, name, func(ctx context.Context) (err error) {
		gone, err = p.withdraw(ctx, name, jobs)
		return err
	})
	p.rerunWaits = gone == 0
	for _, j := range jobs[:gone] {
		payload := j.Data
		if j.Completed && len(payloads) == 0 { // the read has ended at its limit of bytes
			break
		} else if j.Completed {
			payload, payloads = payloads[0].Data, payloads[1:]
		}
		p.Renew(j, payload, &p.Decisions)
	}
	return nil
}

// withdraw removes old jobs from their queue, and returns how many of the first ones can never run. It
// reserves the ids of missing jobs, as a cancel does. An active job may end its attempt.
func (p *pass) withdraw(ctx context.Context, name string, jobs []flowrules.Job) (int, error) {
	now, err := p.store.NowOf(ctx, name)
	if err == nil && p.Cancelling {
		err = p.sender.cancel(ctx, p.record, name, now.UnixMilli(), jobs)
	}
	if err == nil {
		err = p.sender.remove(ctx, p.record, name, now.UnixMilli(), jobs)
	}
	args := []any{p.Round, "1"}
	for i := range jobs {
		if !jobs[i].Completed {
			args = append(args, p.jobID(&jobs[i]), " ")
		}
	}
	var reply store.Reply
	if err == nil && len(args) > 2 {
		reply, err = p.store.Run(ctx, store.FlowLookScript, name, args...)
	}
	if err != nil {
		return 0, store.Wrap("remove", name, "", err)
	}
	letters, removed := reply.Str(2), true
	for i := range jobs {
		if !jobs[i].Completed {
			if letters, removed = strings.CutPrefix(letters, "R"); !removed {
				return i, nil
			}
		}
	}
	return len(jobs), nil
}

// rerunPass returns the time of the next pass, which is at most next.
func (p *pass) rerunPass(next int64) int64 {
	switch {
	case p.NextRerun() < 0 && !p.IsWithdrawing():
		return next
	case p.rerunWaits:
		return min(next, p.now+retryEvery.Milliseconds())
	}
	return p.now
}

// tidyOutdated takes the flows out of the key outdated that a program of an older release has removed.
func (r *Runner) tidyOutdated(ctx context.Context) error {
	key := r.store.Keys.Flow("", string(Outdated))
	uids, err := r.store.Redis.ZRange(ctx, key, 0, 99).Result()
	pipe, states := r.store.Redis.Pipeline(), map[string]*redis.StringCmd{}
	for _, uid := range uids {
		states[uid] = pipe.HGet(ctx, r.store.Keys.Flow(uid, "record"), "state")
	}
	err = cmp.Or(err, store.PipelineError(pipe.Exec(ctx)))
	for uid, state := range states {
		if err == nil && (state.Val() == "" || State(state.Val()) == flowrules.Removed) {
			err = r.store.Redis.ZRem(ctx, key, uid).Err()
		}
	}
	return store.WrapError("list outdated flows", err)
}

// Resumed returns the flows with the given uids, such as those that a retry of dead jobs has resumed. It
// omits the flows that it cannot read.
func Resumed(ctx context.Context, c *queue.Client, uids []string) (all []*Flow) {
	for _, uid := range uids {
		if r, err := readRecord(ctx, c.Store(), uid); err == nil {
			all = append(all, &Flow{Info: r.info(), client: c, record: r})
		}
	}
	return all
}
