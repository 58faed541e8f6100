package dashboard

import (
	"context"
	"errors"
	"net/url"
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator who opens the list of dead jobs wants the most recent ones first, whichever queue they are in. Redis
// keeps the ended jobs of each queue separately. So one page is read from each queue, and these pages are merged by
// the time at which the jobs ended.

func hasEnded(s queue.State) bool {
	return s == queue.Dead || s == queue.Completed || s == queue.Cancelled
}

// endedJobs are the next jobs of one queue. cursors[i] is the cursor that continues after jobs[i].
type endedJobs struct {
	jobs    []queue.Record
	cursors []string
}

// newestEnded is JobPage for the ended jobs of several queues, without a search. Its cursor is a URL query that
// holds one cursor for each queue.
func (f selection) newestEnded(ctx context.Context, c *queue.Client, state queue.State, names []string, after string) (jobs []queue.Record, next string, _ error) {
	cursors, _ := url.ParseQuery(after) // JobPage checks each
	var lists []*endedJobs
	for _, name := range names {
		l, err := new(endedJobs), error(nil)
		oneMore := queuecontrol.Private.Within(queue.Filter{Limit: f.Limit + 1}, bulkstore.Scope{NewestFirst: true, Cursors: &l.cursors})
		if l.jobs, _, err = c.JobPage(ctx, name, oneMore, cursors.Get(name), state); err != nil && !errors.Is(err, queue.ErrNoQueue) {
			return nil, "", err
		}
		lists = append(lists, l)
	}
	for {
		lists = slices.DeleteFunc(lists, func(l *endedJobs) bool { return len(l.jobs) == 0 })
		if len(lists) == 0 {
			return jobs, "", nil
		} else if len(jobs) == f.Limit {
			return jobs, cursors.Encode(), nil
		}
		l := slices.MaxFunc(lists, func(a, b *endedJobs) int { return a.jobs[0].FinishedAt.Compare(b.jobs[0].FinishedAt) })
		jobs = append(jobs, l.jobs[0])
		cursors.Set(l.jobs[0].Queue, l.cursors[0])
		l.jobs, l.cursors = l.jobs[1:], l.cursors[1:]
	}
}
