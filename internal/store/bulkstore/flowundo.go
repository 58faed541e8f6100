package bulkstore

import (
	"context"
	"iter"
	"maps"
	"slices"
	"sync"

	"github.com/kelpiehq/kelpie/internal/store"
)

// One bulk retry can meet dead jobs of the same flow in several queues, and in any order. Suppose that a step
// "charge" has died, and that its undo step "refund" has died too. If the retry came to "refund" first, the flow
// would not know yet that "charge" is about to run again. So the retry remembers two things across all its calls:
// the jobs of undo steps, which it retries last (UndoJobs), and the flows that it has already changed
// (ResumedFlows).

// UndoJobs collects the jobs of undo steps during a bulk retry, which retries them last. An undo step runs
// after earlier steps of its flow have failed ("when: failed"). By the end of the retry, the flow knows
// whether those earlier steps are retried too, whatever the queues and the order of their jobs.
type UndoJobs struct {
	ids     map[int]map[string][]string // by FlowJobs.Level, and then by queue
	has     map[string]bool
	Spreads map[string]*Spread // by queue
}

// NewUndoJobs returns an empty set.
func NewUndoJobs() *UndoJobs {
	return &UndoJobs{ids: map[int]map[string][]string{}, has: map[string]bool{}, Spreads: map[string]*Spread{}}
}

// Take keeps the undo jobs among some jobs of a queue, and returns the others.
func (u *UndoJobs) Take(ctx context.Context, c *store.Store, queue string, ids []string) (others []string, err error) {
	all, err := Of(c).FlowsOfJobs(ctx, ids)
	if all == nil {
		return ids, err
	}
	for _, id := range ids {
		level := all.Level(id)
		if level == 0 {
			others = append(others, id)
			continue
		}
		if u.ids[level] == nil {
			u.ids[level] = map[string][]string{}
		}
		u.ids[level][queue] = append(u.ids[level][queue], id)
		u.has[id] = true
	}
	return others, nil
}

// Has reports whether Take has kept a job.
func (u *UndoJobs) Has(id string) bool { return u.has[id] }

// Len counts the jobs that Take has kept.
func (u *UndoJobs) Len() int64 { return int64(len(u.has)) }

// undoPage is how many jobs All yields at a time.
const undoPage = 100

// All yields the kept jobs in pages, each with the name of its queue. The lowest FlowJobs.Level comes first.
func (u *UndoJobs) All() iter.Seq2[string, []string] {
	return func(yield func(string, []string) bool) {
		for _, level := range slices.Sorted(maps.Keys(u.ids)) {
			for _, queue := range slices.Sorted(maps.Keys(u.ids[level])) {
				for page := range slices.Chunk(u.ids[level][queue], undoPage) {
					if !yield(queue, page) {
						return
					}
				}
			}
		}
	}
}

// ResumedFlows records which flows were changed by retries of dead jobs. All retries of one action of an
// operator share one record, so that the action retries each flow only once and can report what it has changed.
type ResumedFlows struct {
	mu      sync.Mutex
	uids    []string // the first maxResumed flows that were changed
	retried map[string]bool

	deferred int64 // how many jobs of undo steps were left to their flows
}

const maxResumed = 200

// NewResumedFlows returns an empty record.
func NewResumedFlows() *ResumedFlows { return &ResumedFlows{retried: map[string]bool{}} }

// UIDs returns the uids of the flows that were changed so far, at most the first maxResumed.
func (r *ResumedFlows) UIDs() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.uids)
}

// WasRetried reports whether the whole flow was retried in place of one of its jobs.
func (r *ResumedFlows) WasRetried(uid string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.retried[uid]
}

func (r *ResumedFlows) note(uid string, retried bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if retried {
		r.retried[uid] = true
	}
	if len(r.uids) < maxResumed && !slices.Contains(r.uids, uid) {
		r.uids = append(r.uids, uid)
	}
}

// Deferred returns how many of the retried jobs belong to undo steps and were not put back in their queues.
// Their flow decides about them when the steps that they undo have ended.
func (r *ResumedFlows) Deferred() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.deferred
}

func (r *ResumedFlows) countDeferred(jobs int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.deferred += jobs
}
