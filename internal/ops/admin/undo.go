package admin

import (
	"context"
	"errors"

	"github.com/kelpiehq/kelpie/internal/store/callopts"
	"github.com/kelpiehq/kelpie/queue"
)

// retryUndoJobs is the last part of a bulk retry. It retries the jobs of undo steps, which Apply has skipped so
// far. An undo step runs when earlier steps of its flow have failed. Its jobs come last, because only then does the
// flow know whether those earlier steps are retried too (see bulkstore.UndoJobs).
func (a *application) retryUndoJobs(ctx context.Context) {
	for q, ids := range a.undo.All() {
		var step queue.Progress
		var failure error
		client := a.client.WithCallOptions(callopts.Options{Spread: a.undo.Spreads[q]})
		for _, r := range client.Retry(ctx, q, ids, a.Action.retry) {
			switch {
			case r.Err == nil:
				step.IDs, step.States = append(step.IDs, r.ID), append(step.States, queue.Dead)
			case errors.Is(r.Err, queue.ErrWrongState):
				step.Failed = append(step.Failed, r)
			case !errors.Is(r.Err, queue.ErrNoJob):
				failure = r.Err
			}
		}
		if !a.report(q, step, failure) {
			return
		}
	}
}
