package admin

import (
	"context"
	"errors"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/queue"
)

// retryUndoJobs is the last part of a bulk retry. It retries the jobs of undo steps, which Apply has skipped so
// far. An undo step runs when earlier steps of its flow have failed. Its jobs come last, because only then does the
// flow know whether those earlier steps are retried too (see bulkstore.UndoJobs).
func (a *application) retryUndoJobs(ctx context.Context) {
	for q, ids := range a.undo.All() {
		var step queue.Progress
		var failure error
		retry := a.Action.byID
		retry.Spread, retry.KeepAfterEnd, retry.Resumed = a.undo.Spreads[q], a.isSingle, a.resumed
		for _, r := range queuecontrol.Private.Jobs(a.client).Retry(ctx, q, ids, retry) {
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
