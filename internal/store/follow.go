package store

import (
	"context"
	"math"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// An operator can move a job to another queue, while callers still ask for it by its old queue and its id. Such a
// call must find the job, but must not reach a queue that the caller may not use. So Redis records between which
// queues jobs were moved (Link), and a caller can limit the search (Reach). Package jobstore does the search.

// MovedError is the ErrNoJob of a job that was moved to another queue.
type MovedError struct {
	Queue string // the job's new queue; "" if the caller may not use that queue, or if it is not known
}

func (m *MovedError) Error() string {
	if m.Queue == "" {
		return jobdata.ErrNoJob.Error() + ": it was moved to another queue"
	}
	return jobdata.ErrNoJob.Error() + ": it was moved to queue " + m.Queue
}

func (m *MovedError) Unwrap() error { return jobdata.ErrNoJob }

// Reach limits and reports the queues into which a call follows a job. The zero value allows every queue.
type Reach struct {
	// MayUse reports whether the caller may use a queue. A token of the HTTP API can be limited to some queues,
	// and must not reach a job in another queue only because the job was once in an allowed queue.
	MayUse func(queue string) bool

	// OnFollow is called with the job's new queue before the call is repeated there, so that the caller can name
	// the right queue in its reply or in the audit log.
	OnFollow func(queue string)
}

// ReportQueue returns a Reach that sets *queue to the job's new queue when a call follows a moved job.
func ReportQueue(queue *string) Reach { return Reach{OnFollow: func(home string) { *queue = home }} }

// Allows reports whether a call may follow a job into a queue.
func (r Reach) Allows(queue string) bool { return r.MayUse == nil || r.MayUse(queue) }

// Report calls OnFollow, if it is set.
func (r Reach) Report(queue string) {
	if r.OnFollow != nil {
		r.OnFollow(queue)
	}
}

// Link records in both queues that jobs are about to be moved from source to target, so that calls by id can
// follow these jobs. A job is stored in both queues for a moment, so Link also returns how many bytes are free:
// the smaller amount of the two queues' Redis servers.
func (c *Store) Link(ctx context.Context, source, target string) (free int64, _ error) {
	free = math.MaxInt32
	for _, link := range []struct{ queue, list, other string }{{source, "moved_to", target}, {target, "moved_from", source}} {
		r, err := RepeatRead(ctx, c, func() (Reply, error) { return c.Run(ctx, LinkScript, link.queue, link.list, link.other) })
		if err != nil {
			return 0, err
		}
		if r.Str(2) != "" {
			free = min(free, r.Int(2))
		}
	}
	return free, nil
}

// Links reads what Link has recorded: the queues to which jobs were moved from a queue, and the queues from which
// jobs were moved into it.
func (c *Store) Links(ctx context.Context, queue string) (targets, sources []string, _ error) {
	r, err := RepeatRead(ctx, c, func() (Reply, error) {
		return c.Redis.HMGet(ctx, c.Keys.Of(queue, "meta"), "moved_to", "moved_from").Result()
	})
	return strings.Fields(r.Str(0)), strings.Fields(r.Str(1)), err
}
