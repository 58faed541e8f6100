package queue

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/errorcause"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/deadstore"
)

// After an outage a queue can contain 50,000 dead jobs that have failed for only three reasons. An operator wants
// to see those three causes, and then retry the jobs of the cause that she has fixed. So Client.DeadGroups counts
// the dead jobs by their kind and their last error, without the numbers and ids in which the errors differ.

const (
	listedGroups = 200     // the most groups that DeadGroups returns
	maxCauses    = 100_000 // the most causes that a call with a filter counts in one queue, to bound its memory
)

// DeadGroup summarizes the dead jobs of a queue that have failed for the same cause: they have the same kind and,
// apart from details such as numbers, the same last error. It is unrelated to JobOptions.Group.
type DeadGroup struct {
	// Cause is a short code for the cause. Put it into Filter.Cause to select these jobs. A cause has the same
	// code in all queues.
	Cause string

	// Queue and Kind are the queue and the kind of the jobs.
	Queue, Kind string

	// Error is the line of the jobs' last errors that names the cause, with # in place of each number, id, time and
	// address. An exit status or an HTTP status stays.
	Error string

	// Jobs is the number of dead jobs with this cause.
	Jobs int64

	// First and Last are the times at which the first and the last of these jobs became dead.
	First, Last time.Time
}

// DeadGroups is the result of [Client.DeadGroups]: the dead jobs, counted by cause.
type DeadGroups struct {
	// Groups lists the 200 largest groups at most, largest first.
	Groups []DeadGroup

	// MoreGroups is the number of further groups that Groups leaves out.
	MoreGroups int64

	// MoreJobs is the number of jobs in those further groups.
	MoreJobs int64
}

// DeadGroups counts the dead jobs that match a filter by the cause of their failure. It reads the given queues,
// or all queues if none is given. It ignores Filter.IDs and Filter.Limit.
//
// With a filter it reads all dead jobs, one page at a time like [Client.Search]. Without a filter it keeps its counts
// in Redis for a day, if it may write there, so that later calls of any client read only what has changed.
//
// If a Redis key of one queue has the wrong type, or if the queue's master in a Redis Cluster is unreachable,
// DeadGroups still returns the groups of the other queues, together with an error that names the problem.
func (c *Client) DeadGroups(ctx context.Context, f Filter, queues ...string) (DeadGroups, error) {
	if err := f.check(); err != nil {
		return DeadGroups{}, store.Wrap("group", "", "", err)
	}
	if len(queues) == 0 {
		var err error
		if queues, err = c.QueueNames(ctx); err != nil {
			return DeadGroups{}, err
		}
	}
	for _, q := range queues {
		if err := checkState(q, Dead); err != nil {
			return DeadGroups{}, err
		}
	}
	var out DeadGroups
	var broken []error
	var away store.AwayError
	for s := range c.countDead(ctx, queues, &f, &out) {
		switch {
		case s.Err == nil:
			out.add(s.Queue, s.Causes)
		case errors.Is(s.Err, ErrWrongType):
			broken = append(broken, s.Err)
		case !c.store.SkipAway(&away, s.Queue, s.Err):
			return DeadGroups{}, s.Err
		}
	}
	return out, errors.Join(append(broken, away.OrNil())...)
}

// add adds the groups of one queue, and then keeps only the largest groups.
func (out *DeadGroups) add(queue string, causes deadstore.Tally) {
	for _, cause := range causes {
		out.Groups = append(out.Groups, DeadGroup{
			Cause: cause.Code, Queue: queue, Kind: cause.Kind, Error: cause.Text, Jobs: cause.Jobs,
			First: time.UnixMilli(cause.First).UTC(), Last: time.UnixMilli(cause.Last).UTC(),
		})
	}
	slices.SortFunc(out.Groups, func(a, b DeadGroup) int {
		return cmp.Or(cmp.Compare(b.Jobs, a.Jobs), b.Last.Compare(a.Last), cmp.Compare(a.Queue, b.Queue), cmp.Compare(a.Cause, b.Cause))
	})
	for _, g := range out.Groups[min(len(out.Groups), listedGroups):] {
		out.MoreGroups, out.MoreJobs = out.MoreGroups+1, out.MoreJobs+g.Jobs
	}
	out.Groups = slices.Clone(out.Groups[:min(len(out.Groups), listedGroups)])
}

// countDead counts the matching dead jobs of each queue by cause.
func (c *Client) countDead(ctx context.Context, queues []string, f *Filter, out *DeadGroups) iter.Seq[deadstore.Summary] {
	if !f.reads() {
		return deadstore.Count(ctx, c.store, queues)
	}
	return func(yield func(deadstore.Summary) bool) {
		for _, q := range queues {
			causes, err := c.countMatching(ctx, q, f, out)
			if !yield(deadstore.Summary{Queue: q, Causes: causes, Err: err}) {
				return
			}
		}
	}
}

// countMatching reads the dead jobs of one queue, and counts the matching jobs by cause. Once it has found maxCauses
// causes, each job with a further cause counts as a group of its own in out.MoreGroups.
func (c *Client) countMatching(ctx context.Context, queue string, f *Filter, out *DeadGroups) (deadstore.Tally, error) {
	causes := deadstore.Tally{}
	for r, err := range c.Search(ctx, queue, Dead, *f) {
		if err != nil {
			return nil, err
		}
		if len(causes) == maxCauses && causes[causeOf(&r)] == nil {
			out.MoreGroups, out.MoreJobs = out.MoreGroups+1, out.MoreJobs+1
			continue
		}
		causes.Add(deadstore.Job{ID: r.ID, Kind: r.Kind, DiedAt: r.FinishedAt.UnixMilli(), Failures: r.Errors})
	}
	return causes, nil
}

func lastError(r *Record) string {
	if len(r.Errors) == 0 {
		return ""
	}
	return r.Errors[0].Error
}

// causeOf returns the cause code of a job's last failure, or "" if it has not failed.
func causeOf(r *Record) string {
	if len(r.Errors) == 0 && r.State != Dead {
		return ""
	}
	return jobdata.CauseCode(r.Kind, errorcause.Text(lastError(r)))
}
