package flows

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// This file runs outdated steps again. A step is outdated if a step before it has run again since its start.
//
// Example: 3 of 100 images fail, and the step "bill", with "when: ended", charges for 97. A user retries the 3
// images, so "bill" is outdated. RetryOutdated asks for a "rerun", which takes back the start of "bill". Passes
// (pass.go) then prepare the step in two parts. First they remove its old jobs from their queue, and "renew"
// each one: it becomes unfinished again, with its original payload and a new id. Then they drop the jobs that
// were added by a handler which runs again, because that handler will add them anew. After that, "bill" starts
// like any other step. flowrules/outdated.go contains the rules.

// Outdated selects, in List, the completed flows that have an outdated step.
const Outdated = flowrules.Outdated

// OutdatedSteps returns the names of the outdated steps. A step is outdated if an earlier step has run again since
// the step started, for example after a retry.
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

// namesOf returns the names of the steps whose element in steps is true.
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
	hasNothingToRedo := f.State == Completed && len(f.StepsAfterFailure()) == 0
	if f.record.Cancelling || hasNothingToRedo {
		return f.Retry(ctx) // Retry rejects such a flow, with an error that names its state
	}
	var err error
	why := f.record.CheckRerun()
	if why == "" {
		// send reads the flow again, and a new mark shows that this read includes the request. If a step is still
		// outdated then, the flow has changed since the first check, and the rerun was not accepted.
		mark := f.record.Mark
		if _, err = f.send(ctx, "rerun"); err == nil && f.record.Mark != mark && f.record.HasOutdated() {
			why = f.record.CheckRerun()
		}
	}
	if why != "" {
		err = fmt.Errorf("%w: %s", jobdata.ErrWrongState, why)
	}
	return store.WrapError("retry flow "+f.ID, err)
}

// prepareRerun does a page of the work that is needed before a step can run again, if any step waits for that.
// While the step has jobs of its old run, prepareRerun renews a page of them. After that, it checks a page of
// the step's jobs, and drops those that were added by a step which runs again. When both parts are done, the
// step may start.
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

// renew gives new ids to a page of a step's old jobs, counting down from the index below-1, so that the jobs can
// run again. It first removes them from their queue. It stops at the first job that has not left the queue, such
// as an active job, because the old and the new job must not run at the same time.
//
// The entry of a completed job contains its result instead of its payload. renew therefore reads the payload
// from the copy that the flow has kept for this purpose (see flowrules.Flow.KeepPayloads).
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
		if j.Completed {
			if len(payloads) == 0 { // the read stopped at its limit of bytes, so the next pass goes on here
				break
			}
			payload, payloads = payloads[0].Data, payloads[1:]
		}
		p.Renew(j, payload, &p.Decisions)
	}
	return nil
}

// withdraw removes the jobs of a step's old run from their queue. It returns how many jobs at the start of the
// list can never run again, and so may be renewed. It lets an active job finish its attempt, unless the flow is
// cancelled.
//
// After the removal, withdraw checks the jobs that have not completed with a look in the mode of a cancelled
// flow. That look answers "R" for a job that is gone. It also reserves the id of each missing job, so that a
// late enqueue from an earlier pass cannot store the old job after all.
func (p *pass) withdraw(ctx context.Context, name string, jobs []flowrules.Job) (int, error) {
	now, err := p.store.NowOf(ctx, name)
	if err == nil && p.Cancelling {
		err = p.sender.cancel(ctx, p.record, name, now.UnixMilli(), jobs)
	}
	if err == nil {
		err = p.sender.remove(ctx, p.record, name, now.UnixMilli(), jobs)
	}
	args := []any{p.Round, "1"} // "1" selects the mode of a cancelled flow
	for i := range jobs {
		if !jobs[i].Completed {
			args = append(args, p.jobID(&jobs[i]), " ") // no flags
		}
	}
	var reply store.Reply
	if err == nil && len(args) > 2 {
		reply, err = p.store.Run(ctx, store.FlowLookScript, name, args...)
	}
	if err != nil {
		return 0, store.Wrap("remove", name, "", err)
	}
	letters := reply.Str(2) // one for each job that has not completed
	for i := range jobs {
		if jobs[i].Completed {
			continue
		}
		rest, removed := strings.CutPrefix(letters, "R")
		if !removed {
			return i, nil
		}
		letters = rest
	}
	return len(jobs), nil
}

// rerunPass returns the time of the flow's next pass, given the time next that is planned otherwise. While an
// outdated step is being prepared or an undo step withdrawn, the next pass comes at once, because each pass
// handles only a page. If this pass has made no progress with that, the next comes within a second instead.
func (p *pass) rerunPass(next int64) int64 {
	switch {
	case p.NextRerun() < 0 && !p.IsWithdrawing():
		return next
	case p.rerunWaits:
		return min(next, p.now+retryEvery.Milliseconds())
	}
	return p.now
}

// tidyOutdated deletes removed flows from the key "outdated", which lists the completed flows with an outdated
// step. A program of an older release does not know that key, so a flow that it removes would stay listed and
// counted for ever. Each call checks the 100 oldest entries.
func (r *Runner) tidyOutdated(ctx context.Context) error {
	key := r.store.Keys.Flow("", string(Outdated))
	uids, err := r.store.Redis.ZRange(ctx, key, 0, 99).Result()
	pipe, states := r.store.Pipeline(), map[string]*redis.StringCmd{}
	for _, uid := range uids {
		states[uid] = pipe.HGet(ctx, r.store.Keys.Flow(uid, "record"), "state")
	}
	err = cmp.Or(err, store.PipelineError(pipe.Exec(ctx)))
	for uid, state := range states {
		isGone := state.Val() == "" || State(state.Val()) == flowrules.Removed
		if err == nil && isGone {
			err = r.store.Redis.ZRem(ctx, key, uid).Err()
		}
	}
	return store.WrapError("list outdated flows", err)
}

// Resumed returns the flows with the given uids, such as those that a retry of dead jobs has resumed. It
// omits the flows that it cannot read.
func Resumed(ctx context.Context, c *queue.Client, uids []string) (all []*Flow) {
	for _, uid := range uids {
		if r, err := readRecord(ctx, store.Of(c), uid); err == nil {
			all = append(all, &Flow{Info: r.info(), client: c, record: r})
		}
	}
	return all
}
