package queue

import (
	"context"
	"fmt"
	"iter"
	"strconv"

	"github.com/kelpiehq/kelpie/internal/store"
)

type (
	// Order makes the jobs of a group run one after the other. An ordered job starts only when no
	// job of its group is active. It is then the head of the group: no other job of the group
	// starts until it has ended, also through its retries and through crashes.
	Order = store.Order

	// Rate limits how many attempts start: from 1 a day to 100,000 a second. The zero value is no limit.
	//
	// It has:
	//
	//	Jobs  int
	//	Per   time.Duration // whole milliseconds; default 1 s
	//	Burst int           // attempts that may start at once; default 1 plus the jobs of 100 ms, rounded down
	//
	//	func String() string
	Rate = store.Rate

	// GroupLimit has new values for a group. A nil field leaves its value as it is.
	//
	// It has:
	//
	//	Active *int  // jobs at a time, over all nodes; 0: no limit
	//	Rate   *Rate // of attempts; the zero value: no limit
	//	Weight *int  // its share of the workers, 1 to 1000; default 1
	GroupLimit = store.GroupLimit

	// GroupInfo is a group at one moment.
	//
	// It has:
	//
	//	Name            string
	//	State           GroupState
	//	Waiting, Active int64         // a new job counts when a node has sorted it into its group
	//	OldestWaiting   time.Duration // since it was enqueued, due or resumed
	//	Until           time.Time     // no job starts before it, because of a hold or the rate; else zero
	//	Head            string        // id of the ordered job that the others wait for
	//	NoRetry         string        // why that job cannot be retried although it is dead, such as "it has expired"; else ""
	//	Limit           int           // of active jobs: its own, or the default; 0: none
	//	Rate            Rate          // the same
	//	Weight          int
	//	PausedAt        time.Time // zero unless it is paused
	//	NoRoom          bool      // its new jobs stay unsorted: no lane is free, or its own is full
	GroupInfo = store.GroupInfo

	// GroupState says whether a group can start a job, or what keeps it from that.
	GroupState = store.GroupState
)

// The orders differ in what follows a dead head.
const (
	OrderStrict   = store.OrderStrict   // the group is blocked until the head is retried or removed
	OrderSkipDead = store.OrderSkipDead // the next job starts
)

// NoGroup is the name of the group that the jobs without a group form. Defaults and holds skip it.
const NoGroup = store.NoGroup

// The states of a group. It has the first one that applies.
const (
	GroupBlocked = store.GroupBlocked // its head is dead
	GroupPaused  = store.GroupPaused
	GroupInOrder = store.GroupInOrder // it waits for its head, or an ordered job waits for the active ones
	GroupAtLimit = store.GroupAtLimit // of active jobs
	GroupHeld    = store.GroupHeld    // by Info.HoldGroup
	GroupAtRate  = store.GroupAtRate
	GroupReady   = store.GroupReady // it has a job that can start
	GroupIdle    = store.GroupIdle  // no job waits
)

func (o *JobOptions) checkGroup() error {
	if o.Group == NoGroup {
		o.Group = ""
	}
	switch {
	case o.Order != "" && store.OrderLetters[o.Order] == "":
		return fmt.Errorf("order %q: must be strict or skip-dead%w", store.Shorten(string(o.Order), 20), store.BadInput)
	case o.Order != "" && o.Group == "":
		return fmt.Errorf("order %s: the job needs a group%w", o.Order, store.BadInput)
	case o.Group != "":
		return store.CheckGroup(o.Group)
	}
	return nil
}

// appendGroup appends the header options g and q.
func (o *JobOptions) appendGroup(b []byte) []byte {
	b = append(append(b, " g"...), o.Group...)
	if o.Order != "" {
		b = append(append(b, " q"...), store.OrderLetters[o.Order]...)
	}
	return b
}

// LimitRate sets how many attempts of a queue may start in a time, over all nodes. The zero Rate
// removes the limit. The errors are those of Pause.
func (c *Client) LimitRate(ctx context.Context, queue string, r Rate) error {
	return c.SetLimits(ctx, queue, Limits{Rate: &r})
}

// Groups manages the groups of one queue. A group exists as long as it has jobs or settings, and
// it can get settings before its first job. The errors of all methods are those of Client.Pause.
type Groups struct {
	c     *Client
	queue string
}

// Groups returns the groups of a queue. It does no I/O.
func (c *Client) Groups(queue string) Groups { return Groups{c, queue} }

// SetDefault sets the limit of active jobs and the rate of each group that has no value of its
// own. There is no default weight. A lower value applies at once. A higher one reaches throttled
// groups at 100 groups a second. Before the first job and the first node of the queue, call
// Client.CreateQueue first, or declare the defaults in node.Config.Limits.
func (g Groups) SetDefault(ctx context.Context, l GroupLimit) error {
	if l.Weight != nil {
		return fmt.Errorf("weight: only a single group can have one%w", store.BadInput)
	}
	if err := store.CheckGroupLimit(l); err != nil {
		return err
	}
	return g.c.SetLimits(ctx, g.queue, Limits{GroupActive: l.Active, GroupRate: l.Rate})
}

// Limit sets values of one group. They replace the defaults. Jobs that are active already continue.
func (g Groups) Limit(ctx context.Context, group string, l GroupLimit) error {
	if err := store.CheckGroup(group); err != nil {
		return err
	}
	if err := store.CheckGroupLimit(l); err != nil {
		return err
	}
	var active, rate, weight string
	if l.Active != nil {
		active = strconv.Itoa(*l.Active)
	}
	if l.Rate != nil {
		rate = store.EncodeRate(*l.Rate)
	}
	if l.Weight != nil {
		weight = strconv.Itoa(*l.Weight)
	}
	return g.configure(ctx, "limit", group, active, rate, weight, "")
}

// configure sends the arguments of configure.lua for a group.
func (g Groups) configure(ctx context.Context, op, group, limit, rate, weight, paused string) error {
	return g.c.change(ctx, op, g.queue, &command{script: store.ConfigureScript, args: []any{group, limit, rate, weight, paused}})
}

// Reset removes the limit, the rate and the weight of a group, so that the defaults apply. A
// pause stays.
func (g Groups) Reset(ctx context.Context, group string) error {
	return g.set(ctx, "reset", group, "-", "")
}

// Pause stops nodes from starting jobs of a group. Active jobs continue.
func (g Groups) Pause(ctx context.Context, group string) error {
	return g.set(ctx, "pause", group, "", "1")
}

// Resume undoes Pause, and ends a hold.
func (g Groups) Resume(ctx context.Context, group string) error {
	return g.set(ctx, "resume", group, "", "0")
}

func (g Groups) set(ctx context.Context, op, group, values, paused string) error {
	if err := store.CheckGroup(group); err != nil {
		return err
	}
	return g.configure(ctx, op, group, values, values, values, paused)
}

// Get describes a group. One without jobs and settings is idle.
func (g Groups) Get(ctx context.Context, group string) (GroupInfo, error) {
	if err := store.CheckGroup(group); err != nil {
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

// All lists the groups that have waiting or active jobs, or settings, each once and in no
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
	if err := CheckName("queue", g.queue); err != nil {
		return err
	}
	return store.Wrap("read groups", g.queue, "", g.c.requireQueue(ctx, g.queue))
}
