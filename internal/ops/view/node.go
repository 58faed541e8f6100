package view

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/lock"
	"github.com/kelpiehq/kelpie/queue"
)

// Operators list the nodes to see what each one serves and whether it is healthy. They also ask which node is the
// sweeper. If no node is, they need the reason, such as a foreign key in place of the sweeper's lock. So besides
// the JSON of nodes, this file reads that lock and explains its state (Leader).

// Node is the JSON of a node.
type Node struct {
	Name           string   `json:"name"`
	Session        string   `json:"session"`
	Version        string   `json:"version"`
	Queues         []string `json:"queues"`
	Kinds          []string `json:"kinds"`
	Active         int      `json:"active"`
	Leased         int      `json:"leased,omitempty" doc:"The part of active that pull workers run."`
	Workers        int      `json:"workers"`
	Draining       bool     `json:"draining"`
	Sweeper        bool     `json:"sweeper"`
	Epoch          int64    `json:"epoch"`
	HeartbeatAgeMS int64    `json:"heartbeat_age_ms"`
	Gossip         []string `json:"gossip"`
	Lost           bool     `json:"lost"`

	PulledQueues []string     `json:"pulled_queues,omitempty" doc:"The queues that pull workers have asked it for in the last minute."`
	PullWorkers  []PullWorker `json:"pull_workers,omitempty" doc:"The live pull workers that have called this node last. Events leave them out."`

	Breakers []Breaker  `json:"breakers,omitempty" doc:"The kinds of which the node, or one of its pull workers, has failed many jobs in a row."`
	LongJobs []LongJobs `json:"long_jobs,omitempty" doc:"The kinds whose jobs run far longer there than on other nodes or workers."`

	NeverCompleted []NeverCompleted `json:"never_completed,omitempty" doc:"The kinds that have just failed there and have not completed there since the start or a reload of their program, unless they fail everywhere."`

	Address        string       `json:"address,omitempty" doc:"The address on which the node gossips."`
	Release        string       `json:"release,omitempty" doc:"Identifies the Go program of the node, with its queues and kinds. A node of the command kelpie has none."`
	HasCheckedJobs bool         `json:"has_checked_jobs,omitempty" doc:"The node has decoded a sample of the stored jobs. One node of each release does that."`
	Unreadable     []Unreadable `json:"unreadable,omitempty" doc:"The kinds with jobs that the node, or one of its pull workers, cannot read."`
}

// Unreadable is the JSON of jobs whose payloads cannot be decoded.
type Unreadable struct {
	Queue        string `json:"queue"`
	Kind         string `json:"kind"`
	Jobs         int    `json:"jobs"`
	Job          string `json:"job" doc:"The id of one of them."`
	Error        string `json:"error,omitempty"`
	IsPutOff     bool   `json:"is_put_off,omitempty" doc:"The node has claimed them and put them off. Otherwise it has found them in its sample."`
	IsPartial    bool   `json:"is_partial,omitempty" doc:"The sample did not cover the whole queue."`
	IsNew        bool   `json:"is_new,omitempty" doc:"The former release of the node could run them, and this release is no rollback."`
	LacksHandler bool   `json:"lacks_handler,omitempty" doc:"Only the former release has a handler for them."`
}

func unreadableOf(u nodestore.UnreadableJobsInfo) Unreadable { return Unreadable(u) }

// NodeOf returns the JSON of a node.
func NodeOf(n nodestore.NodeInfo) Node {
	return Node{
		Name: n.Name, Session: n.Session, Version: n.Version,
		Queues:       append([]string{}, slices.Sorted(maps.Keys(n.Queues))...),
		Kinds:        append([]string{}, n.Kinds...),
		PulledQueues: slices.Sorted(maps.Keys(n.Pulled)),
		Active:       n.Active, Leased: n.Leased, Workers: n.Workers, Draining: n.Draining, Sweeper: n.Sweeper, Epoch: n.Epoch,
		HeartbeatAgeMS: n.HeartbeatAge.Milliseconds(), Gossip: append([]string{}, n.Members...), Breakers: Map(n.Breakers, breakerOf),
		LongJobs: Map(n.LongJobs, longJobsOf), NeverCompleted: Map(n.NeverCompleted, neverCompletedOf),
		Address: n.Gossip, Release: n.Release, HasCheckedJobs: n.HasCheckedJobs, Unreadable: Map(n.Unreadable, unreadableOf),
	}
}

// QueuesOf returns the sorted queues that a node serves itself, or for pull workers.
func QueuesOf(n nodestore.NodeInfo) []string {
	return union(slices.Sorted(maps.Keys(n.Queues)), slices.Sorted(maps.Keys(n.Pulled)))
}

// LockTTL is the expiry time that a node sets on the sweeper's lock. A key that lasts much longer was not written
// by a node.
const LockTTL = 3 * time.Second

// Sweeper is the JSON of "kelpie sweeper".
type Sweeper struct {
	Node           string `json:"node"`
	Session        string `json:"session"`
	Alive          bool   `json:"alive"`
	Epoch          int64  `json:"epoch"`
	Since          Time   `json:"since"`
	HeartbeatAgeMS int64  `json:"heartbeat_age_ms"`
	Lock           Lock   `json:"lock"`
	Trouble        string `json:"trouble"`
}

// Lock is the JSON of the Redis key that holds the sweeper's lock.
type Lock struct {
	Type  string `json:"type"`
	TTLMS int64  `json:"ttl_ms"`
	Value string `json:"value"`
}

// Leader is the state of the sweeper and its lock.
type Leader struct {
	Found  lock.Found
	Epoch  int64
	nodes  []nodestore.NodeInfo
	Holder nodestore.NodeInfo // the node that holds the lock; only Session and Name are set if it is not alive
	Alive  bool
}

// ReadLeader reads the lock and finds its holder.
func ReadLeader(ctx context.Context, c *queue.Client) (r Leader, err error) {
	if r.Found, err = lock.Look(ctx, store.Of(c).Redis, store.Of(c).SweeperKey()); err != nil {
		return r, store.WrapError("read the lock", err)
	}
	r.Epoch, err = store.Of(c).Redis.Get(ctx, store.Of(c).Key("cluster", "epoch")).Int64()
	if err != nil && !errors.Is(err, redis.Nil) {
		return r, store.WrapError("read the epoch", err)
	}
	if r.nodes, err = nodestore.Of(c).Nodes(ctx); err != nil {
		return r, err
	}
	session, ok := lock.SessionOf(r.Found.Value)
	if !ok {
		return r, nil
	}
	r.Holder = nodestore.NodeInfo{Session: session, Name: jobdata.NodeName(session)}
	for _, n := range r.nodes {
		if n.Session == session {
			r.Holder, r.Alive = n, true
		}
	}
	return r, nil
}

// Since returns when the last sweeper was elected. An epoch is the time of an election, in microseconds.
func (r Leader) Since() time.Time {
	if r.Epoch == 0 {
		return time.Time{}
	}
	return time.UnixMicro(r.Epoch).UTC()
}

// ttlMS returns the milliseconds until the lock expires, or -1 if it never does.
func (r Leader) ttlMS() int64 { return max(r.Found.TTL.Milliseconds(), -1) }

// Trouble says in one sentence why no node is the sweeper, "" if one is.
func (r Leader) Trouble() string {
	switch why := r.Found.Blocks(LockTTL); {
	case why != "":
		return "no node can become the sweeper: " + why
	case r.Found.Kind == "" && len(r.nodes) == 0:
		return "no node is the sweeper: there are no nodes"
	case r.Found.Kind == "":
		return "no node is the sweeper at this moment: the lock is free"
	case !r.Alive:
		return "the lock belongs to a node that is not alive; it expires in " + FormatDuration(r.Found.TTL)
	}
	return ""
}

// SweeperOf returns the JSON of the sweeper.
func SweeperOf(r Leader) Sweeper {
	return Sweeper{
		Node: r.Holder.Name, Session: r.Holder.Session, Alive: r.Alive, Epoch: r.Epoch, Since: Time(r.Since()),
		HeartbeatAgeMS: r.Holder.HeartbeatAge.Milliseconds(),
		Lock:           Lock{r.Found.Kind, r.ttlMS(), r.Found.Value}, Trouble: r.Trouble(),
	}
}
