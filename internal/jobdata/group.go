package jobdata

import (
	"fmt"
	"time"
)

// A group is the set of a queue's jobs that share a key, such as a tenant. Groups take turns, so that one tenant
// with a large backlog cannot keep the others waiting. Each group can also have its own limits, and can run its
// jobs in order. This file defines the settings that users give to a group, and the state that they read back. The
// scripts enforce the settings, and internal/store/lua/lanes.lua describes how Redis stores a group.

// NoGroup is the name of the group that contains all jobs which were enqueued without a group.
const NoGroup = "-"

// HostGroup is a placeholder for the group of a webhook job. The enqueue replaces it with the group of the
// receiver, whose name is this prefix followed by the host of the URL.
const HostGroup = "host:"

// The upper limits of a hold (see jobrun.Info.HoldGroup), of a group's weight, and of a numeric setting such as a
// concurrency limit.
const (
	MaxHold   = 24 * time.Hour
	MaxWeight = 1000
	MaxActive = 1_000_000_000
)

// Order makes the jobs of a group run one after the other, and selects what happens when one of them fails for
// good. With the zero value, the jobs can run concurrently.
type Order string

// Both orders run the jobs of a group one at a time. If a job becomes dead, OrderStrict blocks the group
// until that job is retried or removed, and OrderSkipDead starts the next job.
const (
	OrderStrict   Order = "strict"
	OrderSkipDead Order = "skip-dead"
)

// CheckGroup validates the name of a group.
func CheckGroup(name string) error {
	if !consists(name, ofID) {
		return fmt.Errorf("group %q: must be 1 to 100 printable ASCII characters without space%w", Shorten(name, 120), BadInput)
	}
	return nil
}

// GroupLimit contains new settings for a group, which is the set of a queue's jobs that share a group key. A nil
// field leaves that setting unchanged.
type GroupLimit struct {
	Active *int  // how many of the group's jobs may run at once, across all nodes; 0 means no limit
	Rate   *Rate // how fast the group's attempts may start; the zero Rate means no limit
	Weight *int  // the group's share of the workers, relative to other groups: 1 to 1000, default 1
}

// CheckGroupLimit returns an ErrBadInput that names the first invalid field of l, or nil.
func CheckGroupLimit(l GroupLimit) error {
	switch {
	case l.Active != nil && (*l.Active < 0 || *l.Active > MaxActive):
		return fmt.Errorf("limit of active jobs %d: must be 0 to %d%w", *l.Active, MaxActive, BadInput)
	case l.Weight != nil && (*l.Weight < 1 || *l.Weight > MaxWeight):
		return fmt.Errorf("weight %d: must be 1 to %d%w", *l.Weight, MaxWeight, BadInput)
	case l.Rate != nil:
		return CheckRate("rate", *l.Rate)
	}
	return nil
}

// GroupState tells whether a group can start a job, and if it cannot, why not.
type GroupState string

// The states of a group. If several apply, the first in this list is reported. The head of a group is the ordered
// job that must end before any other job of the group can start.
const (
	GroupBlocked GroupState = "blocked" // the head has failed for good, and must be retried or removed
	GroupPaused  GroupState = "paused"  // a user has paused the group
	GroupInOrder GroupState = "order"   // the jobs wait for the head, or an ordered job waits for the active jobs
	GroupAtLimit GroupState = "limit"   // the group has reached its concurrency limit
	GroupHeld    GroupState = "held"    // a handler has paused the group for a time with Info.HoldGroup
	GroupAtRate  GroupState = "rate"    // the group has reached its rate limit
	GroupReady   GroupState = "ready"   // a job of the group can start
	GroupIdle    GroupState = "idle"    // the group has no waiting job
)

// GroupInfo is a snapshot of a group, which is the set of a queue's jobs that share a group key.
type GroupInfo struct {
	Name  string     // the group key
	State GroupState // whether the group can start a job, and if it cannot, why not
	// Waiting and Active count the group's jobs in these states. A new job is counted only once a node has sorted
	// it into its group.
	Waiting, Active int64
	// OldestWaiting is how long the oldest waiting job has waited since it was enqueued, became due or was resumed.
	OldestWaiting time.Duration
	// Until is the earliest time at which a job can start, if Info.HoldGroup or the rate limit delays the group.
	// Otherwise Until is zero.
	Until time.Time
	// Head is the id of the ordered job that the other jobs of the group wait for, or "".
	Head string
	// NoRetry explains why a dead head cannot be retried, such as "it has expired". Otherwise NoRetry is "".
	NoRetry string
	// Limit is how many of the group's jobs may run at once: the group's own setting, or else the queue's default
	// for groups. 0 means no limit.
	Limit    int
	Rate     Rate      // the group's own rate limit, or else the queue's default for groups
	Weight   int       // the group's share of the workers, relative to other groups; default 1
	PausedAt time.Time // when the group was paused; zero if it is not paused
	// NoRoom means that new jobs cannot be sorted into the group, and must wait. Each group keeps its waiting jobs
	// in a part of the queue called a lane. Either no lane is free, or this group's lane is full.
	NoRoom bool
}
