package flows

import (
	"context"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// This file cancels the ordered jobs of a cancelled flow without letting any of them run out of order. In an
// ordered group, the next job may start as soon as the job before it is cancelled.
//
// Example: a step has 800 jobs in one strict group, and a user cancels the flow. The scan (the check of all
// unfinished jobs, page by page) reaches the jobs 0 to 499 first. If the pass cancelled only those, job 500
// would start although the jobs before it never ran. So the pass searches the queue for all 800 jobs, and
// cancels them from the last to the first.

// cancelLastFirst cancels all jobs that a cancelled flow has in its ordered groups, from the last to the first.
// It skips a queue if the ordinary cancel in send ends all these jobs in one atomic call. It returns false if a
// call has failed. The pass must then leave the queues alone, because its ordinary cancel would let later jobs
// start.
func (p *pass) cancelLastFirst(ctx context.Context) bool {
	// A flow that is not cancelled cancels only jobs that wait behind a removed dead job. Their group stays blocked
	// meanwhile, so the order does not matter.
	if !p.Cancelling {
		return true
	}
	queues, split := p.byQueue(p.Cancel)
	for _, name := range queues {
		groups, unfinished, inPage := p.strictJobs(name, split[name])
		pageHasAll := unfinished <= inPage
		// The cancel script stops after a limit of bytes, so one call is enough only if the payloads are small.
		fitsOneCall := len(split[name]) <= flowrules.PageJobs && p.Bytes < store.MaxBatchBytes/2
		oneCallEndsAll := pageHasAll && fitsOneCall
		if inPage == 0 || oneCallEndsAll {
			continue
		}
		ids, err := bulkstore.Of(p.store).FindLastFirst(ctx, name, groups, func(id string) bool {
			uid, _, _ := jobdata.FlowOfJob(id)
			return uid == p.UID
		})
		if err != nil {
			p.failure = err
			return false
		}
		if !p.cancelInOrder(ctx, name, ids) {
			return false
		}
	}
	return true
}

// cancelInOrder cancels the jobs with the given ids in exactly that order, a page in each call. The script
// answers "L" (later) for the jobs that it did not reach within its limit of bytes, and the next call begins
// with those. cancelInOrder returns false at the first failed call, so that no job is cancelled ahead of its
// turn.
func (p *pass) cancelInOrder(ctx context.Context, queue string, ids []string) bool {
	for len(ids) > 0 {
		if !p.onQueue(ctx, queue, func(ctx context.Context) error {
			args := []any{""}
			for _, id := range ids[:min(len(ids), flowrules.PageJobs)] {
				args = append(args, id)
			}
			reply, err := p.sender.call(ctx, store.CancelScript, queue, p.ages[queue], args)
			handled, _, _ := strings.Cut(reply.Str(2), "L")
			ids = ids[len(handled):]
			return err
		}) {
			return false
		}
	}
	return true
}

// strictJobs describes the flow's ordered steps in one queue, so that cancelLastFirst can tell whether page
// contains all their jobs. It returns the steps' group keys, how many of their jobs are enqueued and have not
// ended, and how many jobs of page belong to these steps. Jobs that wait behind a dead job count as unfinished
// here, although the flow counts them as failed.
func (p *pass) strictJobs(queue string, page []flowrules.Job) (groups []string, unfinished, inPage int) {
	strict := map[int]bool{}
	for i, step := range p.Plan.Steps {
		if step.IsOrdered() && step.Queue == queue {
			progress := p.Status.Steps[i]
			strict[i] = true
			groups = append(groups, step.Group())
			unfinished += progress.Sent - progress.Completed - progress.Failed + progress.Held
		}
	}
	for _, j := range page {
		if strict[j.Number.Step()] {
			inPage++
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups), unfinished, inPage
}
