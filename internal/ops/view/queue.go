package view

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store/breakerstore"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/queuestore"
	"github.com/kelpiehq/kelpie/queue"
)

// "kelpie queues" and the HTTP API show more about a queue than its counts: how many nodes serve it, which kinds
// have no handler, how much memory it uses, and where its limits come from. ReadQueueFacts gathers those facts, and
// QueueOf turns them into JSON. An "override" is a limit that an operator has set in place of the value that an app
// declares.

// QueueFacts is a queue with all that "kelpie queues" shows of it.
type QueueFacts struct {
	queue.QueueInfo
	Nodes    int      // number of nodes that serve it
	Unserved []string // kinds with unfinished jobs that none of these nodes can handle
	Bytes    *int64   // its memory; nil if Redis refuses to report it
	Kinds    []Kind   // only with --kinds
}

// ReadQueueFacts adds the serving nodes and the memory to the counts of each queue. If kinds is set, it also counts
// the jobs by kind.
func ReadQueueFacts(ctx context.Context, c *queue.Client, infos []queue.QueueInfo, kinds bool) ([]QueueFacts, nodestore.Served, error) {
	nodes, err := nodestore.Of(c).Nodes(ctx)
	if err != nil {
		return nil, nodestore.Served{}, err
	}
	served := nodestore.ServedBy(nodes)
	names := Map(infos, func(q queue.QueueInfo) string { return q.Name })
	bytes, err := queuestore.Of(c).Bytes(ctx, names...)
	if err != nil && !errors.Is(err, queue.ErrRefused) {
		return nil, served, err
	}
	shown := make([]QueueFacts, len(infos))
	for i, q := range infos {
		shown[i] = QueueFacts{QueueInfo: q, Nodes: served.NodesOf(q.Name), Unserved: unservedKinds(ctx, c, q.Name, served)}
		if bytes != nil {
			shown[i].Bytes = &bytes[i]
		}
		if kinds {
			if shown[i].Kinds, err = kindsOf(ctx, c, shown[i], served); err != nil {
				return nil, served, err
			}
		}
	}
	return shown, served, nil
}

// unservedKinds returns the kinds of a queue for which nodes have reported a missing handler. Nodes remember such a
// kind after its jobs are gone, so kinds without jobs are left out. If the count fails, all kinds are returned.
func unservedKinds(ctx context.Context, c *queue.Client, name string, served nodestore.Served) []string {
	kinds := served.UnservedKinds(name)
	if len(kinds) == 0 {
		return nil
	}
	counts, err := historystore.Of(c).CountKinds(ctx, name, kinds, historystore.KindCounts{})
	if err != nil {
		return kinds
	}
	return slices.DeleteFunc(kinds, func(kind string) bool { return counts.Jobs[kind] == 0 && !counts.IsPartial })
}

// Queue is the JSON of a queue.
type Queue struct {
	Queue           string   `json:"queue"`
	Waiting         int64    `json:"waiting"`
	Delayed         int64    `json:"delayed"`
	Active          int64    `json:"active"`
	Dead            int64    `json:"dead"`
	Paused          bool     `json:"paused"`
	PausedAt        *Time    `json:"paused_at,omitempty"`
	PausedBy        string   `json:"paused_by,omitempty" doc:"As in the audit log."`
	Limit           int64    `json:"limit"`
	OldestWaitingMS int64    `json:"oldest_waiting_ms"`
	Totals          Totals   `json:"totals"`
	LastMinute      Flow     `json:"last_minute"`
	EmptyInMS       *int64   `json:"empty_in_ms"`
	Nodes           int      `json:"nodes"`
	UnservedKinds   []string `json:"unserved_kinds"`
	Bytes           *int64   `json:"bytes"`
	Rates
	Limits
	Throttled         int64    `json:"throttled,omitempty" doc:"The waiting jobs that a group or the rate holds back. oldest_waiting_ms leaves them out."`
	OldestThrottledMS int64    `json:"oldest_throttled_ms,omitempty" doc:"How long the oldest of them has waited."`
	Unsorted          int64    `json:"unsorted,omitempty" doc:"The waiting jobs that have found no room: the queue is at its limit of groups, or the lane of their group is full."`
	Kinds             []Kind   `json:"kinds,omitempty"`
	Workers           []Worker `json:"workers,omitempty" doc:"Its pull workers. Lists of queues leave them out."`
}

// Oldest returns how long the oldest waiting job has waited, whether it is throttled or not.
func Oldest(q queue.QueueInfo) time.Duration { return max(q.OldestWaiting, q.OldestThrottled) }

// Rates are the rate of a queue and the defaults of its groups. Those that are not set are left out.
type Rates struct {
	Rate        string `json:"rate,omitempty" doc:"How many attempts may start, such as 50/s."`
	GroupActive int64  `json:"group_active,omitempty" doc:"The default limit of active jobs of each group."`
	GroupRate   string `json:"group_rate,omitempty" doc:"The default rate of each group."`
}

// RatesOf returns the rates of a queue.
func RatesOf(q queue.QueueInfo) Rates {
	return Rates{FormatRate(q.Rate), q.GroupActive, FormatRate(q.GroupRate)}
}

// Limits are the further settings of a queue. Those that are not set are left out.
type Limits struct {
	Capacity  int64           `json:"capacity,omitempty" doc:"How many waiting, delayed and active jobs it may hold."`
	DeadLimit int64           `json:"dead_limit,omitempty" doc:"How many dead jobs it keeps. Without this field it keeps all, and a queue of crontabs keeps 1000."`
	Retention string          `json:"retention,omitempty" doc:"How long it keeps completed and cancelled jobs that have no retention of their own, such as 7d."`
	Declared  []DeclaredLimit `json:"declared,omitempty" doc:"The settings that apps declare, and all overrides."`
}

// DeclaredLimit is the JSON of a declared setting.
type DeclaredLimit struct {
	Setting    string `json:"setting" doc:"Such as limit or capacity."`
	App        string `json:"app" doc:"It declares the value. Empty if the override has outlived the declaration."`
	Declared   string `json:"declared" doc:"The value without an override, such as 100 or 50/s."`
	Effective  string `json:"effective"`
	Overridden bool   `json:"overridden"`
}

// LimitsOf returns the further settings of a queue.
func LimitsOf(q queue.QueueInfo) Limits {
	retention := ""
	if q.Retention > 0 {
		retention = jobdata.FormatDuration(q.Retention)
	}
	return Limits{q.Capacity, q.DeadLimit, retention, Map(q.DeclaredLimits(), func(d queue.DeclaredLimit) DeclaredLimit {
		return DeclaredLimit{d.Setting, d.App, d.Declared, d.Effective, d.Overridden()}
	})}
}

// Overrides describes each override of a queue, such as "capacity is 5, but app shop declares 9".
func Overrides(q queue.QueueInfo) (all []string) {
	for _, d := range q.DeclaredLimits() {
		if d.App == "" {
			all = append(all, fmt.Sprintf("%s is %s, and its declaration was removed", d.Setting, d.Effective))
		} else if d.Overridden() {
			all = append(all, fmt.Sprintf("%s is %s, but app %s declares %s", d.Setting, d.Effective, d.App, d.Declared))
		}
	}
	return all
}

// OverrideNote names the overrides of a queue and the command that ends them, or is "".
func OverrideNote(q queue.QueueInfo) string {
	all := Overrides(q)
	if all == nil {
		return ""
	}
	return fmt.Sprintf("override in queue %[1]s: %[2]s; to end it: kelpie queues limit %[1]s --reset", q.Name, strings.Join(all, "; "))
}

// Declarations names the declared settings of a queue and their apps, or is "".
func Declarations(q queue.QueueInfo) string {
	var all []string
	for _, d := range q.DeclaredLimits() {
		if d.App != "" {
			all = append(all, d.Setting+" by app "+d.App)
		}
	}
	return strings.Join(all, ", ")
}

// FormatRate is a rate as users write it, or "" for no limit.
func FormatRate(r queue.Rate) string {
	if r.Jobs == 0 {
		return ""
	}
	return r.String()
}

// Worker is the JSON of a pull worker of a queue.
type Worker struct {
	Name       string `json:"name"`
	LastCallAt Time   `json:"last_call_at" doc:"Its last poll or heartbeat. Polls show after about 10 s."`
	Jobs       int    `json:"jobs"`
}

// WorkerOf returns the JSON of a pull worker.
func WorkerOf(w breakerstore.Worker) Worker { return Worker{w.Name, Time(w.LastCall), w.Jobs} }

// Flow counts the jobs that entered and left a queue. It has nothing to do with package flows.
type Flow struct {
	In  int64 `json:"in"`
	Out int64 `json:"out"`
}

// Totals counts what has happened in a queue since it was created.
type Totals struct {
	Enqueued  int64 `json:"enqueued"`
	Completed int64 `json:"completed"`
	Failed    int64 `json:"failed"`
	Retried   int64 `json:"retried"`
	Stalled   int64 `json:"stalled"`
	Dead      int64 `json:"dead"`
	Cancelled int64 `json:"cancelled"`
	Stale     int64 `json:"stale"`
	Removed   int64 `json:"removed"`
	Expired   int64 `json:"expired"`
	Refused   int64 `json:"refused,omitempty"` // because the queue was at its capacity
}

// QueueOf returns the JSON of a queue.
func QueueOf(q QueueFacts) Queue {
	t := q.Totals
	v := Queue{
		Queue: q.Name, Waiting: q.Waiting, Delayed: q.Delayed, Active: q.Active, Dead: q.Dead,
		Paused: q.Paused, Limit: q.Limit, OldestWaitingMS: q.OldestWaiting.Milliseconds(),
		Totals:     Totals{t.Enqueued, t.Completed, t.Failed, t.Retried, t.Stalled, t.Dead, t.Cancelled, t.Stale, t.Removed, t.Expired, t.Refused},
		LastMinute: Flow(q.LastMinute), Nodes: q.Nodes, UnservedKinds: append([]string{}, q.Unserved...),
		Bytes: q.Bytes, Kinds: q.Kinds, Rates: RatesOf(q.QueueInfo), Limits: LimitsOf(q.QueueInfo), Throttled: q.Throttled,
		OldestThrottledMS: q.OldestThrottled.Milliseconds(), Unsorted: min(q.Unsorted, q.Waiting),
	}
	if !q.PausedAt.IsZero() {
		v.PausedAt, v.PausedBy = new(Time(q.PausedAt)), q.PausedBy
	}
	if d, ok := q.EmptyIn(); ok {
		v.EmptyInMS = new(d.Milliseconds())
	}
	return v
}

// Kind is the JSON of a kind in a queue.
type Kind struct {
	Kind   string `json:"kind"`
	Jobs   int64  `json:"jobs"`
	Bytes  *int64 `json:"bytes"`
	Served bool   `json:"served"`
}

func kindsOf(ctx context.Context, c *queue.Client, q QueueFacts, served nodestore.Served) ([]Kind, error) {
	infos, err := queuestore.Of(c).Kinds(ctx, q.Name)
	views := make([]Kind, len(infos))
	for i, k := range infos {
		views[i] = Kind{Kind: k.Kind, Jobs: k.Jobs, Served: served.Kind(q.Name, k.Kind)}
		if q.Bytes != nil {
			views[i].Bytes = new(int64(k.Share * float64(*q.Bytes)))
		}
	}
	return views, err
}
