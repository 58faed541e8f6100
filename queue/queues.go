package queue

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/queuestore"
)

// These calls treat a queue as a whole: they report how many jobs it contains, pause it, limit how many of its jobs
// run at once, and remove it. Each change is stored in Redis, so it applies to all nodes. A removal needs the most
// care, because nodes, enqueues and moves of jobs can all be using the queue at that moment.

// QueueNames returns the names of all queues, in alphabetical order.
func (c *Client) QueueNames(ctx context.Context) ([]string, error) {
	return c.store.QueueNames(ctx)
}

// Queues returns the job counts and settings of every queue.
func (c *Client) Queues(ctx context.Context) ([]QueueInfo, error) {
	names, err := c.QueueNames(ctx)
	if err != nil {
		return nil, err
	}
	return c.store.Describe(ctx, names...)
}

// Queue returns the job counts and settings of one queue. It returns ErrNoQueue if the queue was never used, or
// was removed.
func (c *Client) Queue(ctx context.Context, name string) (QueueInfo, error) {
	if err := jobdata.CheckName("queue", name); err != nil {
		return QueueInfo{}, err
	}
	if err := c.store.RequireQueue(ctx, name); err != nil {
		return QueueInfo{}, store.Wrap("describe", name, "", err)
	}
	return c.store.DescribeOne(ctx, name)
}

// Pause stops all nodes from starting jobs of a queue, until Resume is called. Active jobs keep running, and
// the jobs that a node is fetching when Pause returns are the last to start. All other jobs wait, including new
// jobs and retries. The call is safe to repeat.
//
// It returns ErrNoQueue if the queue does not exist. After ErrUnknown the change may or may not have been
// applied, because Redis did not reply.
func (c *Client) Pause(ctx context.Context, queue string) error {
	return c.queues.SetPause(ctx, "pause", queue, "1", "")
}

// Resume lets nodes start the jobs of a paused queue again. The call is safe to repeat. It returns the same
// errors as Pause.
func (c *Client) Resume(ctx context.Context, queue string) error {
	return c.queues.SetPause(ctx, "resume", queue, "0", "")
}

// MaxLimit is the largest value of Limits.Active, Limits.Capacity and Limits.DeadLimit: 1,000,000,000.
const MaxLimit = jobdata.MaxActive

// Limit sets the concurrency limit of a queue: how many of its jobs may be active at the same time, on all
// nodes together. 0 removes the limit, which is the default. Jobs that are already active keep running. Redis
// compares the limit with the actual number of active jobs, so crashes and lost replies cannot make it
// inaccurate.
//
// It returns ErrBadInput if most is negative or above MaxLimit, and otherwise the same errors as Pause.
func (c *Client) Limit(ctx context.Context, queue string, most int) error {
	if most < 0 || most > MaxLimit {
		return fmt.Errorf("limit %d: must be 0 to %d%w", most, MaxLimit, jobdata.BadInput)
	}
	return c.queues.SetPause(ctx, "limit", queue, "", fmt.Sprint(most))
}

// RemoveQueue deletes an empty queue, together with its pause, limits, groups and history. The queue's counters
// are deleted an hour later. A job that is enqueued at the same time or later is not lost: it creates the queue
// again, unpaused and without limits.
//
// The errors are:
//
//   - ErrNoQueue: the queue does not exist.
//   - ErrWrongState: the queue is still in use. It contains jobs, or still reserves the id of an ended job, or
//     jobs are being moved into it, or a live node serves it or declares its limits.
//   - ErrUnknown: Redis did not reply, so the queue may or may not have been removed.
func (c *Client) RemoveQueue(ctx context.Context, queue string) error {
	if err := jobdata.CheckName("queue", queue); err != nil {
		return err
	}
	err := c.store.RequireQueue(ctx, queue)
	if err == nil {
		err = c.requireUnserved(ctx, queue)
	}
	if err == nil {
		err = c.requireNoTransfer(ctx, queue)
	}
	if err == nil {
		err = c.queues.Retire(ctx, queue)
	}
	if errors.Is(err, queuestore.ErrNotEmpty) {
		err = c.notEmptyError(ctx, queue)
	}
	return store.Wrap("remove queue", queue, "", err)
}

// requireUnserved returns ErrWrongState if a live node serves the queue or declares its limits. Removing such a
// queue would be useless, because the node would register the queue again.
func (c *Client) requireUnserved(ctx context.Context, queue string) error {
	nodes, err := store.RepeatRead(ctx, c.store, func() ([]nodestore.NodeInfo, error) { return nodestore.Of(c).Nodes(ctx) })
	var names []string
	for _, n := range nodes {
		if _, serves := n.Queues[queue]; serves || n.Pulled[queue] != nil {
			names = append(names, n.Name)
		} else if n.Limits[queue] != nil {
			return fmt.Errorf("%w: app %s on node %s declares its limits", ErrWrongState, n.App, n.Name)
		}
	}
	if len(names) > 0 {
		return fmt.Errorf("%w: served by %s", ErrWrongState, jobdata.Shorten(strings.Join(names, ", "), 200))
	}
	return err
}

// notEmptyError returns an error that lists the jobs that are left in a queue.
func (c *Client) notEmptyError(ctx context.Context, queue string) error {
	q, err := c.Queue(ctx, queue)
	if err != nil {
		return err
	}
	var what []string
	for i, n := range []int64{q.Waiting, q.Delayed, q.Active, q.Completed, q.Dead, q.Cancelled} {
		if n > 0 {
			what = append(what, fmt.Sprint(n, " ", States[i]))
		}
	}
	if len(what) == 0 {
		what = []string{"jobs that moved just now"}
	} else if q.Waiting+q.Delayed+q.Active+q.Dead == 0 {
		what[len(what)-1] += "; a chosen id, also that of a flow's job, counts until 10 minutes after the job's end, even after a purge"
	}
	return fmt.Errorf("%w: it holds %s", ErrWrongState, strings.Join(what, ", "))
}

type (
	// QueueInfo is a snapshot of the job counts and settings of a queue. Client.Queue and Client.Queues return
	// it.
	//
	// It has:
	//
	//	Name string
	//	// These fields count the jobs that the queue currently stores in each state.
	//	Waiting, Delayed, Active, Dead, Completed, Cancelled int64
	//	Paused                                               bool // no job starts until the queue is resumed
	//	// Limit is how many jobs of the queue may run at once, across all nodes. 0 means no limit.
	//	Limit int64
	//	// OldestWaiting is how long the oldest waiting job has waited since it was enqueued, became due, was
	//	// resumed or was last throttled. Jobs that are throttled now (see Throttled) do not count.
	//	OldestWaiting time.Duration
	//	// NextDue is the time until the first delayed job is due. It is negative if that job is overdue, and 0 if the
	//	// queue has no delayed job.
	//	NextDue    time.Duration
	//	Totals     Totals    // the cumulative counters
	//	LastMinute Flow      // jobs that entered and left in a minute, estimated from the last two minutes
	//	PausedAt   time.Time // when the queue was paused; zero if it is not, or if an older release paused it
	//	// PausedBy names the user who paused the queue, as the audit log does. It is "" if a Go program or an older
	//	// release paused the queue.
	//	PausedBy    string
	//	RefusedAt   time.Time // when the queue last rejected a job because it was full; zero if it never has
	//	Grouped     bool      // the queue has jobs with a group key, settings for groups, or a rate limit
	//	Rate        Rate      // the rate limit for all attempts in the queue
	//	GroupActive int64     // the default for how many jobs of each group may run at once; 0 means no limit
	//	GroupRate   Rate      // the default rate limit of each group
	//	// Throttled is the number of waiting jobs that cannot start because of their group or a rate limit. The number
	//	// can lag, because nodes count the jobs of 100 groups a second.
	//	Throttled       int64
	//	OldestThrottled time.Duration // the time since the oldest throttled job was enqueued or first due
	//	BlockedGroups   int64         // strictly ordered groups that are blocked behind a dead job
	//	PausedGroups    int64         // groups that a user has paused
	//	// Each group keeps its waiting jobs in a part of the queue called a lane. Lanes estimates how many lanes are in
	//	// use, and MaxLanes is how many the queue can have.
	//	Lanes, MaxLanes int64
	//	Unsorted        int64 // waiting jobs that could not be sorted into their group's lane, for lack of room
	//	NoFreeLane      bool  // all lanes are in use; if false, any Unsorted jobs wait because their lanes are full
	//	Capacity        int64 // the limit on waiting, delayed and active jobs together; 0 means no limit
	//	DeadLimit       int64 // how many dead jobs the queue keeps; 0 means all
	//	// Retention is how long the queue keeps a completed or cancelled job that sets no retention of its own. 0 means
	//	// that the queue has no default retention.
	//	Retention time.Duration
	//
	//	func DeclaredLimits() (all []DeclaredLimit)
	//	func EmptyIn() (time.Duration, bool)
	QueueInfo = store.QueueInfo

	// Totals contains the cumulative counters of a queue. They only increase, as long as Redis keeps its data.
	//
	// It has:
	//
	//	Enqueued     int64 // jobs that were enqueued
	//	Completed    int64 // jobs that succeeded
	//	Failed       int64 // attempts that ended with an error
	//	Retried      int64 // the attempts in Failed after which the job was scheduled for a retry
	//	Stalled      int64 // attempts that were lost because their node or worker crashed
	//	Dead         int64 // jobs that failed for good
	//	Cancelled    int64 // jobs that were cancelled, or replaced by a newer job with their unique key
	//	Stale        int64 // results that were rejected because their attempt no longer owned the job
	//	Promoted     int64 // delayed jobs that became due
	//	Revived      int64 // dead jobs that were retried
	//	Dropped      int64 // dead jobs that Kelpie deleted to stay within the queue's DeadLimit
	//	Orphans      int64 // ids that Kelpie deleted from the queue because the job's data was missing
	//	Strays       int64 // stored jobs that were in no state, and that Kelpie put back into the queue
	//	Claimed      int64 // times that a job was handed to a node
	//	Removed      int64 // jobs that a user removed or purged
	//	Expired      int64 // jobs that expired; their state is cancelled, but Cancelled does not count them
	//	Refused      int64 // jobs that were rejected because the queue had reached its capacity
	//	DroppedYoung int64 // the jobs in Dropped that had been dead for less than 7 days
	Totals = store.Totals

	// Flow counts the jobs that entered a queue (In) and left it (Out) within a period, such as
	// QueueInfo.LastMinute. It is unrelated to the workflows of package flow.
	//
	// It has:
	//
	//	In  int64 // jobs that were enqueued, including delayed jobs
	//	Out int64 // jobs that completed, failed for good, were cancelled or expired
	Flow = store.Flow
)

// requireNoTransfer returns ErrWrongState if jobs are being moved to a queue. Such a queue must not be removed,
// because that would delete the receipts that keep these jobs from being stored twice.
func (c *Client) requireNoTransfer(ctx context.Context, queue string) error {
	found, err := c.store.TransfersTo(ctx, queue)
	if len(found) > 0 {
		return fmt.Errorf("%w: jobs of queue %s are on their way to it", ErrWrongState, found[0].Source)
	}
	return err
}
