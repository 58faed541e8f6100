package queue

import (
	"context"
	"fmt"
	"iter"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Jobs that share a key, such as a tenant, form a group. The groups of a queue share its workers fairly, so that
// one tenant's backlog does not hold up the other tenants. A group can also have its own limits, and can run its
// jobs in order. The scripts in Redis enforce these rules. This file contains the public types, and the calls that
// configure and inspect groups.

type (
	// Order makes the jobs of a group run one after the other; see JobOptions.Order. An ordered job starts only
	// when no job of its group is active. It then becomes the head of the group, and no other job of the group
	// starts until the head has ended. That also holds while the head waits for a retry, and after its node has
	// crashed.
	Order = jobdata.Order

	// Rate is a rate limit: Jobs attempts may start in each period Per. The rate can be from 1 a day to 100,000 a
	// second. The zero value means no limit.
	//
	// It has:
	//
	//	Jobs int           // how many attempts may start in each period
	//	Per  time.Duration // the length of the period, in whole milliseconds; default 1 s
	//	// Burst is how many attempts may start at once after an idle time. The default is 1 plus what the rate allows
	//	// in 100 ms, rounded down. For 50 jobs a second, that is 6.
	//	Burst int
	//
	//	func String() string
	Rate = jobdata.Rate

	// GroupLimit contains new settings for a group: its concurrency limit, its rate limit and its weight. A nil
	// field leaves that setting unchanged.
	//
	// It has:
	//
	//	Active *int  // how many of the group's jobs may run at once, across all nodes; 0 means no limit
	//	Rate   *Rate // how fast the group's attempts may start; the zero Rate means no limit
	//	Weight *int  // the group's share of the workers, relative to other groups: 1 to 1000, default 1
	GroupLimit = jobdata.GroupLimit

	// GroupInfo describes a group at one moment. A new job counts here only after a node has sorted it into the
	// lane of its group, which is the part of the queue that stores the group's waiting jobs. Limit and Rate are
	// the group's own settings, or else the queue's defaults for groups.
	//
	// It has:
	//
	//	Name  string     // the group key
	//	State GroupState // whether the group can start a job, and if it cannot, why not
	//	// Waiting and Active count the group's jobs in these states. A new job is counted only once a node has sorted
	//	// it into its group.
	//	Waiting, Active int64
	//	// OldestWaiting is how long the oldest waiting job has waited since it was enqueued, became due or was resumed.
	//	OldestWaiting time.Duration
	//	// Until is the earliest time at which a job can start, if Info.HoldGroup or the rate limit delays the group.
	//	// Otherwise Until is zero.
	//	Until time.Time
	//	// Head is the id of the ordered job that the other jobs of the group wait for, or "".
	//	Head string
	//	// NoRetry explains why a dead head cannot be retried, such as "it has expired". Otherwise NoRetry is "".
	//	NoRetry string
	//	// Limit is how many of the group's jobs may run at once: the group's own setting, or else the queue's default
	//	// for groups. 0 means no limit.
	//	Limit    int
	//	Rate     Rate      // the group's own rate limit, or else the queue's default for groups
	//	Weight   int       // the group's share of the workers, relative to other groups; default 1
	//	PausedAt time.Time // when the group was paused; zero if it is not paused
	//	// NoRoom means that new jobs cannot be sorted into the group, and must wait. Each group keeps its waiting jobs
	//	// in a part of the queue called a lane. Either no lane is free, or this group's lane is full.
	//	NoRoom bool
	GroupInfo = jobdata.GroupInfo

	// GroupState tells whether a group can start a job, and if not, why.
	GroupState = jobdata.GroupState
)

// The values of JobOptions.Order. They differ in what happens when a job of the group has failed for good.
const (
	// OrderStrict blocks the group behind the dead job, until you retry or remove that job.
	OrderStrict = jobdata.OrderStrict

	// OrderSkipDead lets the next job of the group start.
	OrderSkipDead = jobdata.OrderSkipDead
)

// NoGroup is the group name, "-", that stands for all jobs without a group. The defaults from [Groups.SetDefault]
// and [Job.HoldGroup] do not apply to these jobs.
const NoGroup = jobdata.NoGroup

// The states of a group. If several apply, the group has the state that comes first in this list.
const (
	// GroupBlocked means that the group waits behind a dead job with OrderStrict.
	GroupBlocked = jobdata.GroupBlocked

	// GroupPaused means that the group was paused with [Groups.Pause].
	GroupPaused = jobdata.GroupPaused

	// GroupInOrder means that the group waits for an ordered job to end, or that its next job is ordered and
	// waits for the group's active jobs to end.
	GroupInOrder = jobdata.GroupInOrder

	// GroupAtLimit means that the group has as many active jobs as its limit allows.
	GroupAtLimit = jobdata.GroupAtLimit

	// GroupHeld means that a handler has paused the group for a time with [Job.HoldGroup].
	GroupHeld = jobdata.GroupHeld

	// GroupAtRate means that the group's rate limit allows no further start at the moment.
	GroupAtRate = jobdata.GroupAtRate

	// GroupReady means that the group has a job that can start.
	GroupReady = jobdata.GroupReady

	// GroupIdle means that the group has no waiting job.
	GroupIdle = jobdata.GroupIdle
)

// checkGroup validates the options Group and Order. It replaces NoGroup with "".
func (o *JobOptions) checkGroup() error {
	if o.Group == NoGroup {
		o.Group = ""
	}
	switch {
	case o.Order != "" && o.Order != OrderStrict && o.Order != OrderSkipDead:
		return fmt.Errorf("order %q: must be strict or skip-dead%w", jobdata.Shorten(string(o.Order), 20), jobdata.BadInput)
	case o.Order != "" && o.Group == "":
		return fmt.Errorf("order %s: the job needs a group%w", o.Order, jobdata.BadInput)
	case o.Group != "":
		return jobdata.CheckGroup(o.Group)
	}
	return nil
}

// Groups manages the groups of one queue. A group is the set of jobs that have the same JobOptions.Group. It
// exists as long as it has jobs or settings, and you can configure it before its first job.
//
// The methods return ErrNoQueue if the queue does not exist. After ErrUnknown, a change may or may not have been
// applied.
type Groups struct {
	c     *Client
	queue string
}

// Groups returns a handle for managing the groups of a queue. It does no I/O.
func (c *Client) Groups(queue string) Groups { return Groups{c, queue} }

// SetDefault sets the concurrency limit and the rate limit for every group that has no such setting of its own.
// There is no default weight, so l.Weight must be nil.
//
// A lower limit applies at once. A higher limit reaches the groups that are currently throttled at a pace of 100
// groups a second.
//
// The queue must exist. If it has had no job and no node yet, call [Client.CreateQueue] first, or declare the
// defaults in node.Config.Limits.
func (g Groups) SetDefault(ctx context.Context, l GroupLimit) error {
	if l.Weight != nil {
		return fmt.Errorf("weight: only a single group can have one%w", jobdata.BadInput)
	}
	if err := jobdata.CheckGroupLimit(l); err != nil {
		return err
	}
	return g.c.SetLimits(ctx, g.queue, Limits{GroupActive: l.Active, GroupRate: l.Rate})
}

// Limit sets the concurrency limit, the rate limit or the weight of one group. These settings take precedence
// over the defaults from SetDefault. Jobs that are already active keep running.
func (g Groups) Limit(ctx context.Context, group string, l GroupLimit) error {
	if err := jobdata.CheckGroup(group); err != nil {
		return err
	}
	if err := jobdata.CheckGroupLimit(l); err != nil {
		return err
	}
	var active, rate, weight string
	if l.Active != nil {
		active = strconv.Itoa(*l.Active)
	}
	if l.Rate != nil {
		rate = jobdata.EncodeRate(*l.Rate)
	}
	if l.Weight != nil {
		weight = strconv.Itoa(*l.Weight)
	}
	return g.configure(ctx, "limit", group, active, rate, weight, "")
}

// configure calls configure.lua for one group. An empty value leaves its setting unchanged, and "-" removes the
// setting.
func (g Groups) configure(ctx context.Context, op, group, limit, rate, weight, paused string) error {
	return g.c.queues.Configure(ctx, op, g.queue, []any{group, limit, rate, weight, paused})
}

// Reset removes the concurrency limit, the rate limit and the weight of a group, so that the defaults apply. A
// paused group stays paused.
func (g Groups) Reset(ctx context.Context, group string) error {
	return g.set(ctx, "reset", group, "-", "")
}

// Pause stops nodes from starting jobs of a group. Active jobs continue.
func (g Groups) Pause(ctx context.Context, group string) error {
	return g.set(ctx, "pause", group, "", "1")
}

// Resume lets nodes start the jobs of a group again. It undoes Pause, and also ends a hold from [Job.HoldGroup].
func (g Groups) Resume(ctx context.Context, group string) error {
	return g.set(ctx, "resume", group, "", "0")
}

// set validates the group's name, and calls configure with the same value for the limit, the rate and the weight.
func (g Groups) set(ctx context.Context, op, group, values, paused string) error {
	if err := jobdata.CheckGroup(group); err != nil {
		return err
	}
	return g.configure(ctx, op, group, values, values, values, paused)
}

// Get returns the state, the job counts and the settings of a group. An unknown group is not an error: a group
// without jobs and settings has the state GroupIdle.
func (g Groups) Get(ctx context.Context, group string) (GroupInfo, error) {
	if err := jobdata.CheckGroup(group); err != nil {
		return GroupInfo{}, err
	}
	if err := g.check(ctx); err != nil {
		return GroupInfo{}, err
	}
	found, err := g.c.store.Groups(ctx, g.queue, group)
	if err != nil {
		return GroupInfo{}, err
	}
	return found[0], nil
}

// All lists the groups that have waiting jobs, active jobs or settings. It lists each group once, in no
// particular order.
func (g Groups) All(ctx context.Context) iter.Seq2[GroupInfo, error] {
	return func(yield func(GroupInfo, error) bool) {
		err, seen := g.check(ctx), map[string]bool{}
		for cursor, more := "", true; more && err == nil; more = cursor != "" {
			var page []GroupInfo
			page, cursor, err = g.c.store.GroupPage(ctx, g.queue, cursor)
			for _, one := range page {
				if !seen[one.Name] && !yield(one, nil) {
					return
				}
				seen[one.Name] = true
			}
		}
		if err != nil {
			yield(GroupInfo{}, err)
		}
	}
}

func (g Groups) check(ctx context.Context) error {
	if err := jobdata.CheckName("queue", g.queue); err != nil {
		return err
	}
	return store.Wrap("read groups", g.queue, "", g.c.store.RequireQueue(ctx, g.queue))
}
