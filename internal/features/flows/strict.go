package flows

import (
	"context"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/rules/flowrules"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// cancelLastFirst cancels the strict jobs of a flow from the last to the first, unless one call ends
// them all. A scan takes the first page first, and the jobs of the next one would start meanwhile.
// It reports whether the pass may change the queues.
func (p *pass) cancelLastFirst(ctx context.Context) bool {
	if !p.Cancelling { // other cancels are behind a head that stops its group
		return true
	}
	queues, split := p.byQueue(p.Cancel)
	for _, name := range queues {
		groups, open, inPage := p.strictJobs(name, split[name])
		if inPage == 0 || open <= inPage && len(split[name]) <= flowrules.PageJobs && p.Bytes < store.MaxBatchBytes/2 {
			continue
		}
		ids, err := bulkstore.Of(p.store).FindLastFirst(ctx, name, groups, func(id string) bool {
			uid, _, _ := store.FlowOfJob(id)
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

// cancelInOrder cancels jobs page by page, and reports whether it has handled all.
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

// strictJobs returns the ordered groups of the flow in a queue, how many of their jobs are enqueued
// and have not ended, and how many are in page.
func (p *pass) strictJobs(queue string, page []flowrules.Job) (groups []string, open, inPage int) {
	strict := map[int]bool{}
	for i, step := range p.Plan.Steps {
		if step.IsOrdered() && step.Queue == queue {
			progress := p.Status.Steps[i]
			strict[i], groups, open = true, append(groups, step.Group()), open+progress.Sent-progress.Completed-progress.Failed+progress.Held
		}
	}
	for _, j := range page {
		if strict[j.Number.Step()] {
			inPage++
		}
	}
	slices.Sort(groups)
	return slices.Compact(groups), open, inPage
}
