package view

import (
	"fmt"

	"github.com/kelpiehq/kelpie/internal/store/queuestore"
	"github.com/kelpiehq/kelpie/queue"
)

// A group can keep its jobs waiting in many ways: it can be blocked, paused, held, or at a limit. Users see that in
// two places. One is the JSON of the group, and the other is a sentence on a waiting job that says what holds it
// back (HeldBack).

// Grouping is the group and the order of a job, as part of its JSON. It is empty for a job without a group.
type Grouping struct {
	Group string      `json:"group,omitempty" doc:"A key such as a tenant. The groups of a queue share its workers fairly."`
	Order queue.Order `json:"order,omitempty" enum:"strict,skip-dead" doc:"The job runs alone in its group. If it is dead, strict blocks the group and skip-dead goes on."`
}

// Group is the JSON of a group.
type Group struct {
	Group           string           `json:"group" doc:"The jobs without a group form the group -."`
	State           queue.GroupState `json:"state" enum:"blocked,paused,order,limit,held,rate,ready,idle" doc:"The first that applies."`
	Waiting         int64            `json:"waiting" doc:"A new job counts when a node has sorted it into its group."`
	Unsorted        int64            `json:"unsorted,omitempty" doc:"Only in a list of the largest groups: about how many further jobs of the group no node has sorted yet."`
	Active          int64            `json:"active"`
	OldestWaitingMS int64            `json:"oldest_waiting_ms"`
	Until           Time             `json:"until" doc:"No job starts before this time, because of a hold or the rate."`
	Head            string           `json:"head" doc:"The id of the ordered job that the others wait for, or empty."`
	NoRetry         string           `json:"no_retry,omitempty" doc:"Why the dead head cannot be retried. Only its removal unblocks the group."`
	Limit           int              `json:"limit" doc:"Of active jobs: its own or the default. 0 is none."`
	Rate            string           `json:"rate" doc:"Its own or the default, such as 50/s. 0 is none."`
	Weight          int              `json:"weight"`
	Paused          bool             `json:"paused"`
}

// NewGroup returns the JSON of a group.
func NewGroup(g queue.GroupInfo) Group {
	return Group{
		Group: g.Name, State: g.State, Waiting: g.Waiting, Active: g.Active, OldestWaitingMS: g.OldestWaiting.Milliseconds(),
		Until: Time(g.Until), Head: g.Head, NoRetry: g.NoRetry, Limit: g.Limit, Rate: g.Rate.String(), Weight: g.Weight, Paused: !g.PausedAt.IsZero(),
	}
}

// NewRankedGroup returns the JSON of a group in a list of the largest groups.
func NewRankedGroup(g queuestore.RankedGroup) Group {
	v := NewGroup(g.GroupInfo)
	v.Unsorted = g.Unsorted
	return v
}

// HeldBack returns a sentence that says how a waiting job is held back by its group or by the rate of its queue, or
// "" if it is not. Package stuck finds the other reasons for a wait.
func HeldBack(q queue.QueueInfo, g queue.GroupInfo, jobID string) string {
	group := "Group " + g.Name
	if g.Name == queue.NoGroup {
		group += " (the jobs without a group)"
	}
	switch {
	case g.NoRetry != "":
		return fmt.Sprintf("%s is blocked: job %s is dead. It cannot be retried, since %s. Remove it to go on.", group, g.Head, g.NoRetry)
	case g.State == queue.GroupBlocked:
		return fmt.Sprintf("%s is blocked: job %s is dead. Retry or remove that job.", group, g.Head)
	case g.State == queue.GroupPaused:
		return group + " is paused."
	case g.NoRoom && q.NoFreeLane && g.Waiting == 0:
		return fmt.Sprintf("%s has no lane: queue %s is at its limit of %d groups with jobs.", group, q.Name, q.MaxLanes)
	case g.NoRoom:
		return fmt.Sprintf("The lane of group %s is full: its new jobs wait until the earlier ones have started.", g.Name)
	case g.Head != "" && g.Head != jobID:
		return fmt.Sprintf("%s runs in order, and job %s has not ended yet.", group, g.Head)
	case g.State == queue.GroupInOrder:
		return group + " runs in order, and its active jobs have not ended yet."
	case g.State == queue.GroupAtLimit:
		return fmt.Sprintf("%s has reached its limit of active jobs (%d).", group, g.Limit)
	case g.State == queue.GroupHeld:
		return fmt.Sprintf("%s is on hold until %s, because a handler asked for that.", group, Time(g.Until))
	case g.State == queue.GroupAtRate:
		return fmt.Sprintf("%s has reached its rate of %s.", group, g.Rate)
	case q.Rate.Jobs > 0 && q.Throttled > 0:
		return fmt.Sprintf("Queue %s starts its jobs at a rate of %s.", q.Name, q.Rate)
	}
	return ""
}

// AdviceLanes says what to do about a queue that is at its limit of groups, or near it.
func AdviceLanes(name string) string {
	return "add workers, raise the limits of groups, or spread the groups over more queues; to see what holds their jobs: kelpie groups list " + name
}
