package queue

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/store"
)

// NodeInfo describes a node: what it reports about itself, and what Redis knows about it.
type NodeInfo struct {
	Name     string         `json:"name"`
	Session  string         `json:"session"`
	Version  string         `json:"version"`
	Gossip   string         `json:"gossip"` // address, "" without gossip
	HTTP     string         `json:"http"`   // address, "" if off
	Queues   map[string]int `json:"queues"` // with their weights
	Kinds    []string       `json:"kinds"`  // that it has handlers for, in alphabetical order
	Workers  int            `json:"workers"`
	Active   int            `json:"active"`
	Draining bool           `json:"draining"`
	Since    time.Time      `json:"since"`
	Members  []string       `json:"members"` // that its gossip sees, itself included; 50 at most
	More     int            `json:"more"`    // members that are not named

	// Unserved lists, by queue, up to 20 kinds that the node received in the last minutes and has
	// no handler for.
	Unserved map[string][]string `json:"unserved,omitempty"`

	// Pulled lists, by queue, the kinds that pull workers asked this node for in the last minutes.
	// "*" stands for all kinds.
	Pulled map[string][]string `json:"pulled,omitempty"`

	// Leased is the part of Active that pull workers run.
	Leased int `json:"leased,omitempty"`

	// PullWorkers lists up to 1,000 live pull workers: those that poll this node, and those whose leases it watches.
	PullWorkers []PullWorkersInfo `json:"pull_workers,omitempty"`

	// MinorFormat is the newest minor version of the data that the node knows. It is 0 in release 1.0.
	MinorFormat int `json:"minor_format,omitempty"`

	// App and Revision are those of a node that declares schedules or limits. Nodes of an app with
	// the same schedules have the same ScheduleSet.
	App         string `json:"app,omitempty"`
	Revision    string `json:"revision,omitempty"`
	ScheduleSet string `json:"schedule_set,omitempty"`

	// Limits are those that it declares, by queue and setting. Values are as users write them.
	Limits map[string]map[string]string `json:"limits,omitempty"`

	// SchedulesSince is when a reload last changed ScheduleSet or Limits.
	SchedulesSince time.Time `json:"schedules_since,omitzero"`

	// HeartbeatMS is the interval between its heartbeats.
	HeartbeatMS int64 `json:"heartbeat_ms,omitempty"`

	// QueueMax and KindMax are its limits of active jobs, by queue and by kind. They list only
	// limits below Workers.
	QueueMax map[string]int `json:"queue_max,omitempty"`
	KindMax  map[string]int `json:"kind_max,omitempty"`

	// Breakers lists up to 20 kinds of which the node, or one of its pull workers, has failed many jobs in a row.
	// BreakerModes is its setting breaker.
	Breakers     []BreakerInfo     `json:"breakers,omitempty"`
	BreakerModes map[string]string `json:"breaker_modes,omitempty"`

	// LongJobs lists up to 20 kinds whose jobs seem to hang on the node, or on one of its pull
	// workers.
	LongJobs []LongJobsInfo `json:"long_jobs,omitempty"`

	// NeverCompleted lists up to 20 kinds that the node, or one of its pull workers, has only failed so far.
	// It leaves out those that fail everywhere.
	NeverCompleted []NeverCompletedInfo `json:"never_completed,omitempty"`

	// Passing identifies the requests that the node repeats to find jobs behind kinds that it may not
	// take. Nodes with the same value take turns.
	Passing []string `json:"passing,omitempty"`

	// Outboxes are those that the node relays.
	Outboxes []OutboxInfo `json:"outboxes,omitempty"`

	// PlainTokens has the sorted names of up to 20 valid tokens that have reached the node without TLS
	// from another address in the last 5 minutes. Only a node with a certificate lists them.
	PlainTokens []string `json:"plain_tokens,omitempty"`

	// ExpiringTokens has, for up to 20 names, the earliest expiry of the tokens that expire within 14 days,
	// or that have expired and were still sent in the last 5 minutes.
	ExpiringTokens map[string]time.Time `json:"expiring_tokens,omitempty"`

	Sweeper      bool          `json:"-"` // it holds the lock
	Epoch        int64         `json:"-"` // the latest sweeper epoch; set only if Sweeper is true
	Heartbeat    time.Time     `json:"-"` // the last one, by Redis's clock
	HeartbeatAge time.Duration `json:"-"` // by Redis's clock; if that was set back, how far the heartbeat is ahead
}

// KnownMembers returns how many members its gossip sees, itself included.
func (n NodeInfo) KnownMembers() int { return len(n.Members) + n.More }

// Nodes returns the live sessions by name. A session that has not described
// itself yet has only its name.
func (c *Client) Nodes(ctx context.Context) ([]NodeInfo, error) {
	pipe := c.store.Redis.Pipeline() // no MULTI: a full Redis refuses even reads in it
	beats := pipe.ZRangeWithScores(ctx, c.store.Keys.Shared("sessions"), 0, -1)
	infos := pipe.HGetAll(ctx, c.store.Keys.Shared("nodes"))
	epoch, now := pipe.Get(ctx, c.store.Keys.Shared("epoch")), pipe.Time(ctx)
	lock := pipe.Get(ctx, c.store.Keys.Shared("sweeper"))
	cmds, err := pipe.Exec(ctx)
	if store.IsWrongType(lock.Err()) { // "kelpie sweeper" reports this
		cmds, err = cmds[:len(cmds)-1], nil
	}
	if err := store.PipelineError(cmds, err); err != nil {
		return nil, store.Wrap("list nodes", "", "", err)
	}
	out := make([]NodeInfo, 0, len(beats.Val()))
	for _, z := range beats.Val() {
		out = append(out, nodeInfo(z, infos.Val(), lock.Val(), epoch.Val(), now.Val()))
	}
	slices.SortFunc(out, func(a, b NodeInfo) int { return cmp.Compare(a.Name+a.Session, b.Name+b.Session) })
	return out, nil
}

func nodeInfo(z redis.Z, infos map[string]string, lock, epoch string, now time.Time) NodeInfo {
	session := z.Member.(string)
	n := NodeInfo{}
	_ = json.Unmarshal([]byte(infos[session]), &n) // unreadable fields stay empty
	n.Session, n.Name = session, cmp.Or(n.Name, store.NodeName(session))
	n.Heartbeat = time.UnixMilli(int64(z.Score)).UTC()
	n.HeartbeatAge = now.Sub(n.Heartbeat).Abs()
	if n.Sweeper = store.LockHolder(lock) == session; n.Sweeper {
		n.Epoch = store.ParseInt(epoch)
	}
	return n
}

// Served says which queues and kinds the live nodes serve. The zero value means no nodes.
type Served struct {
	breakers []BreakerInfo
	nodes    int
	unknown  bool                // a node has not described itself yet: it may serve anything
	nodesOf  map[string]int      // by queue
	kinds    map[queueKind]bool  // that a node of the queue has a handler for
	refused  map[string][]string // kinds by queue that some node has no handler for
}

type queueKind struct{ queue, kind string }

// ServedBy returns what these nodes serve, as Client.Nodes returned them. A draining node
// counts too, since it takes jobs again when it resumes or restarts.
func ServedBy(nodes []NodeInfo) Served {
	s := Served{nodes: len(nodes), nodesOf: map[string]int{}, kinds: map[queueKind]bool{}, refused: map[string][]string{}}
	for _, n := range nodes {
		s.unknown = s.unknown || n.Queues == nil
		for queue := range n.Queues {
			s.nodesOf[queue]++
			for _, kind := range n.Kinds {
				s.kinds[queueKind{queue, kind}] = true
			}
		}
		for queue, kinds := range n.Pulled {
			if _, counted := n.Queues[queue]; !counted {
				s.nodesOf[queue]++
			}
			for _, kind := range kinds {
				s.kinds[queueKind{queue, kind}] = true
			}
		}
		for _, b := range n.Breakers {
			if b.Open && b.Others == 0 {
				s.breakers = append(s.breakers, b)
			}
		}
		for queue, kinds := range n.Unserved {
			s.refused[queue] = append(s.refused[queue], kinds...)
		}
	}
	return s
}

// Nodes returns the number of live nodes.
func (s Served) Nodes() int { return s.nodes }

// NodesOf returns how many nodes serve the queue.
func (s Served) NodesOf(queue string) int { return s.nodesOf[queue] }

// Queue reports whether a node serves the queue. It is also true while a new node has not
// reported its queues yet.
func (s Served) Queue(name string) bool { return s.unknown || s.nodesOf[name] > 0 }

// Kind reports whether a node of the queue has a handler or a pull worker for the kind. It is also true
// while a new node has not reported its kinds yet.
func (s Served) Kind(queue, kind string) bool {
	return s.unknown || s.kinds[queueKind{queue, kind}] || s.kinds[queueKind{queue, store.AnyKind}]
}

// Breaker returns an open circuit breaker of a kind, if no node or pull worker of the queue does
// better. Otherwise it returns nil.
func (s Served) Breaker(queue, kind string) *BreakerInfo {
	if i := slices.IndexFunc(s.breakers, func(b BreakerInfo) bool { return b.Queue == queue && b.Kind == kind }); i >= 0 {
		return new(s.breakers[i])
	}
	return nil
}

// UnservedKinds returns, in alphabetical order, the kinds for which the queue had jobs
// within the last minutes, but no node with a handler.
func (s Served) UnservedKinds(queue string) []string {
	kinds := slices.DeleteFunc(slices.Clone(s.refused[queue]), func(kind string) bool { return s.Kind(queue, kind) })
	return slices.Compact(slices.Sorted(slices.Values(kinds)))
}

// LostNode is a node that was declared dead and has not come back.
type LostNode struct {
	Name, Session string
	Heartbeat     time.Time     // the last one, by Redis's clock
	HeartbeatAge  time.Duration // by Redis's clock
}

// LostNodes returns the nodes that were declared dead within the last day, by name. It
// leaves out nodes that run again under the same name, and those that have stopped
// properly since.
func (c *Client) LostNodes(ctx context.Context) ([]LostNode, error) {
	pipe := c.store.Redis.Pipeline()
	lost := pipe.ZRangeWithScores(ctx, c.store.Keys.Shared("lost"), 0, -1)
	ended := pipe.ZRangeWithScores(ctx, c.store.Keys.Shared("condemned"), 0, -1)
	live := pipe.ZRange(ctx, c.store.Keys.Shared("sessions"), 0, -1)
	now := pipe.Time(ctx)
	if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
		return nil, store.Wrap("list lost nodes", "", "", err)
	}
	last := map[string]string{} // the latest session of each node name
	endedAt := map[string]float64{}
	for _, z := range ended.Val() { // in the order of their end
		endedAt[z.Member.(string)] = z.Score
		last[store.NodeName(z.Member.(string))] = z.Member.(string)
	}
	for _, session := range live.Val() {
		last[store.NodeName(session)] = session
	}
	var out []LostNode
	for _, z := range lost.Val() {
		if at, ok := endedAt[z.Member.(string)]; ok {
			z.Score = min(z.Score, at) // the clock may have been set back after its last heartbeat
		}
		n := LostNode{Session: z.Member.(string), Heartbeat: time.UnixMilli(int64(z.Score)).UTC()}
		n.Name, n.HeartbeatAge = store.NodeName(n.Session), max(now.Val().Sub(n.Heartbeat), 0)
		if last[n.Name] == n.Session && n.HeartbeatAge <= 24*time.Hour {
			out = append(out, n)
		}
	}
	slices.SortFunc(out, func(a, b LostNode) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

// DrainNodes tells the nodes with these sessions to take no more jobs. Each node learns
// it from the reply to its next heartbeat. It lets its handlers finish, without a time
// limit, and keeps running. It is drained when its NodeInfo has Draining true and Active
// 0.
//
// A restarted node is not drained any more. A node that only had to begin a new session
// stays drained. Repeated calls are harmless. Nodes of releases without this feature
// ignore it.
func (c *Client) DrainNodes(ctx context.Context, sessions ...string) error {
	fields := make([]any, 0, 2*len(sessions))
	for _, s := range sessions {
		fields = append(fields, drainMark+s, "1")
	}
	if len(fields) == 0 {
		return nil
	}
	return store.Wrap("drain", "", "", c.store.Force(ctx, func(pipe redis.Pipeliner) {
		for some := range slices.Chunk(fields, 2000) {
			pipe.HSet(ctx, c.store.Keys.Shared("meta"), some...)
		}
	}))
}

// ResumeNodes undoes DrainNodes: the nodes take jobs again after their next heartbeat.
// Repeated calls are harmless.
func (c *Client) ResumeNodes(ctx context.Context, sessions ...string) error {
	fields := make([]string, len(sessions))
	for i, s := range sessions {
		fields[i] = drainMark + s
	}
	if len(fields) == 0 {
		return nil
	}
	return store.Wrap("resume", "", "", c.store.Redis.HDel(ctx, c.store.Keys.Shared("meta"), fields...).Err())
}

// drainMark followed by a session id is a field of meta. A heartbeat reads meta anyway, so the
// mark costs no extra command. If the session ends just as it is marked, the next sweeper
// removes the field.
const drainMark = "drain "
