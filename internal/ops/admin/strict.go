package admin

import (
	"context"
	"iter"
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
)

// Some jobs of a Batch must be changed after all others. If a cancel removed the first job of a strict group first,
// the next job would start before the cancel reached it. And a retry must handle a flow's undo steps ("when:
// failed") last, when the flow knows whether its failed steps are retried too. So the caller first passes all ids
// to SetAside, then changes the other jobs, and ends with LastFirst.

// SetAside notes which of these jobs must be changed last: for a cancel or a removal the jobs of strict groups, and
// for a retry the jobs of undo steps. See bulkstore.SetAside and bulkstore.UndoJobs.
func (b *Batch) SetAside(ctx context.Context, q string, ids []string) error {
	if b.action.Name == store.ActionRetry {
		_, err := b.undo.Take(ctx, store.Of(b.operator.Client), q, ids)
		return err
	}
	if b.action.Name != store.ActionCancel && b.action.Name != store.ActionRemove {
		return nil
	}
	headers, err := store.Of(b.operator.Client).Headers(ctx, q, view.Map(ids, func(id string) any { return id }))
	for i, h := range headers {
		if h.Order == jobdata.OrderStrict {
			if b.aside[q] == nil {
				b.aside[q] = map[string]string{}
			}
			b.aside[q][ids[i]] = h.Group
		}
	}
	return err
}

// IsSetAside reports whether SetAside has taken a job.
func (b *Batch) IsSetAside(q, id string) bool { return b.aside[q][id] != "" || b.undo.Has(id) }

// QueueJobs are some jobs of one queue.
type QueueJobs struct {
	Queue string
	IDs   []string
}

// LastFirst yields the jobs that were set aside, in the order in which they must be changed.
func (b *Batch) LastFirst(ctx context.Context) iter.Seq2[QueueJobs, error] {
	return func(yield func(QueueJobs, error) bool) {
		for q, ids := range b.undo.All() {
			if !yield(QueueJobs{q, ids}, nil) {
				return
			}
		}
		for _, q := range slices.Sorted(maps.Keys(b.aside)) {
			ids, err := bulkstore.Of(b.operator.Client).LastFirst(ctx, q, b.aside[q])
			if !yield(QueueJobs{q, ids}, err) {
				return
			}
		}
	}
}
