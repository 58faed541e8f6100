package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/bulkstore"
	"github.com/kelpiehq/kelpie/queue"
)

// The page "Jobs" can list the jobs of all queues and states, but Redis keeps a separate list for each queue and
// state. This file assembles one page of 50 jobs from those lists, state by state and queue by queue. A cursor says
// where the next page continues. A filter may have to read very many jobs, so a page ends after 3 s with the jobs
// found so far.

const (
	jobsPerPage  = 50
	mergedQueues = 25              // the active or ended jobs of this many queues are sorted together
	searchTime   = 3 * time.Second // after this time, a page ends with the jobs that it has
)

// listedStates is the order of the list.
var listedStates = []queue.State{queue.Active, queue.Waiting, queue.Delayed, queue.Dead, queue.Completed, queue.Cancelled}

// jobCursor is the start of a page.
type jobCursor struct {
	state int // an index into listedStates
	queue string
	after string // a cursor of JobPage or newestEnded, or the startOrder of an active job
}

func (c jobCursor) String() string { return fmt.Sprintf("%d~%s~%s", c.state, c.queue, c.after) }

func parseJobCursor(text string) (jobCursor, error) {
	parts := strings.SplitN(cmp.Or(text, "0~~"), "~", 3)
	state := int(jobdata.ParseInt(parts[0]))
	if len(parts) < 3 || state < 0 || state >= len(listedStates) {
		return jobCursor{}, fail(http.StatusBadRequest, "Cursor %.40q must come from the previous page.", text)
	}
	return jobCursor{state, parts[1], parts[2]}, nil
}

// jobList is one page of jobs.
type jobList struct {
	jobs   []queue.Record
	next   string // "" at the end
	readAt time.Time

	stopping map[jobdata.JobRef]bool   // active jobs that were cancelled
	matches  map[jobdata.JobRef]*match // what a search has found in the payloads
}

// merges reports whether the jobs of several queues are sorted together in this state, instead of being listed
// queue by queue.
func (f selection) merges(s queue.State) bool {
	return s == queue.Active || hasEnded(s) && !f.searches()
}

// list reads one page: state by state, and queue by queue.
func (f selection) list(ctx context.Context, c *queue.Client, s *overview.Snapshot, at jobCursor) (l jobList, err error) {
	l.readAt = s.At
	for start := time.Now(); at.state < len(listedStates); at = (jobCursor{state: at.state + 1}) {
		state := listedStates[at.state]
		names := slices.DeleteFunc(f.queuesWith(s, state), func(name string) bool { return name < at.queue })
		for len(names) > 0 {
			if at.after == "" || !f.merges(state) && at.queue != names[0] {
				at.queue, at.after = names[0], ""
			}
			if f.Limit = jobsPerPage - len(l.jobs); f.Limit == 0 || time.Since(start) > searchTime {
				l.next = at.String()
				return l, nil
			}
			var found []queue.Record
			read := 1
			if f.merges(state) {
				read = min(len(names), mergedQueues)
			}
			switch {
			case state == queue.Active:
				found, at.after, err = f.longestRunning(ctx, c, names[:read], at.after)
			case f.merges(state):
				found, at.after, err = f.newestEnded(ctx, c, state, names[:read], at.after)
			default:
				found, at.after, err = c.JobPage(ctx, at.queue, queuecontrol.Private.Within(f.Filter, bulkstore.Scope{NewestFirst: hasEnded(state)}), at.after, state)
			}
			if err != nil && !errors.Is(err, queue.ErrNoQueue) {
				return l, err
			}
			if l.jobs = append(l.jobs, found...); at.after == "" {
				names = names[read:]
			}
		}
	}
	return l, nil
}

// startOrder returns a key that sorts active jobs by the start of their attempts. It also serves as their cursor.
func startOrder(j queue.Record) string { return fmt.Sprintf("%019d.%s", j.Fence, j.Queue) }

// longestRunning is JobPage for the active jobs of several queues. It returns the oldest attempts first, so that a
// job that hangs is at the top.
func (f selection) longestRunning(ctx context.Context, c *queue.Client, names []string, after string) (jobs []queue.Record, next string, err error) {
	for _, name := range names {
		before := len(jobs)
		for j, err := range c.Search(ctx, name, queue.Active, f.Filter) {
			if err != nil {
				return nil, "", err
			}
			if startOrder(j) > after && cmp.Or(f.node, j.Node()) == j.Node() {
				jobs = append(jobs, j)
			}
			if len(jobs)-before > f.Limit {
				break
			}
		}
	}
	slices.SortFunc(jobs, func(a, b queue.Record) int {
		return cmp.Or(cmp.Compare(a.Fence, b.Fence), cmp.Compare(a.Queue, b.Queue))
	})
	if len(jobs) > f.Limit {
		jobs, next = jobs[:f.Limit], startOrder(jobs[f.Limit-1])
	}
	return jobs, next, addProgress(ctx, store.Of(c), jobs)
}

// addProgress reads the progress of active jobs, which lists leave out.
func addProgress(ctx context.Context, s *store.Store, jobs []queue.Record) error {
	byQueue := map[string][]*queue.Record{}
	for i, j := range jobs {
		byQueue[j.Queue] = append(byQueue[j.Queue], &jobs[i])
	}
	for name, some := range byQueue {
		values, err := s.Redis.HMGet(ctx, s.Keys.Of(name, "progress"), view.Map(some, func(j *queue.Record) string { return j.ID })...).Result()
		if err != nil {
			return store.Wrap("list", name, "", err)
		}
		for i, j := range some {
			value, _ := values[i].(string)
			j.Progress, _, _ = jobdata.ParseProgress(value, fmt.Sprint(j.Fence, " ", j.Holder))
		}
	}
	return nil
}

// readStopping finds the active jobs of the list that were cancelled.
func (l *jobList) readStopping(ctx context.Context, s *store.Store) error {
	l.stopping = map[jobdata.JobRef]bool{}
	isRead := map[string]bool{}
	for _, j := range l.jobs {
		if j.State != queue.Active || isRead[j.Queue] {
			continue
		}
		ids, err := view.ReadStopping(ctx, s, j.Queue)
		if err != nil {
			return err
		}
		isRead[j.Queue] = true
		for id := range ids {
			l.stopping[jobdata.JobRef{Queue: j.Queue, ID: id}] = true
		}
	}
	return nil
}
