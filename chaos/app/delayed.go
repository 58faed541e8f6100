package app

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/internal/overlap"
)

// An application may enqueue a reminder that is due tomorrow. A chaos run cannot wait that long, but should test
// that handler too. So when the user's load command has enqueued its jobs and ended, the run makes such jobs due,
// one kind at a time.

// advanceDelayed makes the delayed jobs of one kind due, and reports whether there were any. The
// caller has waited until all other jobs have ended.
//
// The kind with the earliest job comes first, because its handler may cancel later jobs. Each kind gets only one
// turn, so that a job that enqueues its own successor cannot keep the run going for ever.
func (r *run) advanceDelayed(ctx context.Context) (bool, error) {
	delayed := r.delayedJobs()
	for q, ids := range byQueue(delayed) {
		if _, err := r.readBodies(ctx, q, ids); err != nil {
			return false, fmt.Errorf("the Redis of the run: %w", err)
		}
	}
	var chosen []jobKey
	kind := ""
	r.mu.Lock()
	for _, key := range delayed {
		b := r.log.bodies[key]
		if b == nil || r.log.advanced[b.kind] {
			continue
		}
		kind = cmp.Or(kind, b.kind)
		if b.kind == kind {
			r.log.jobs[key].advanced = true
			chosen = append(chosen, key)
		}
	}
	r.log.advanced[kind] = true
	r.mu.Unlock()
	if len(chosen) == 0 {
		return false, nil
	}
	r.tell("the delay ends for %s of kind %s", plural(len(chosen), "job"), kind)
	return true, r.makeDue(ctx, chosen)
}

// delayedJobs returns the jobs that wait for their delay, the earliest first.
func (r *run) delayedJobs() (keys []jobKey) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, j := range r.log.all {
		if !j.late && r.log.open[j.jobKey] == j && j.waitsFor() == forDelay {
			keys = append(keys, j.jobKey)
		}
	}
	slices.SortStableFunc(keys, func(a, b jobKey) int { return cmp.Compare(r.log.jobs[a].state.Due, r.log.jobs[b].state.Due) })
	return keys
}

// onlyAdvanced reports whether advanceDelayed has made all these jobs due, and none of them has started since.
func (l *jobLog) onlyAdvanced(keys []jobKey) bool {
	return !slices.ContainsFunc(keys, func(key jobKey) bool { return !l.jobs[key].advanced || len(l.jobs[key].attempts) > 0 })
}

// isAskedFor reports whether a copy of the application has ever asked the queue for jobs of a kind.
func (q *queueLog) isAskedFor(kind string) bool {
	for limits := range q.asked {
		if overlap.Allows(limits, kind) {
			return true
		}
	}
	return false
}
