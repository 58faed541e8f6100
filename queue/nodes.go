package queue

import (
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// NodeInfo describes a node, which is a process that runs jobs. The node reports most fields about itself. The
// last four fields come from Redis.
type NodeInfo struct {
	// Name is the name of the node.
	Name string `json:"name"`

	// Session identifies the current run of the node, and owns the node's active jobs. A node begins a new
	// session when it restarts or was declared dead.
	Session string `json:"session"`

	// Version is the version of Kelpie that the node runs.
	Version string `json:"version"`

	// Gossip is the address at which the node gossips with other nodes, or "" if gossip is off.
	Gossip string `json:"gossip"`

	// HTTP is the address of the node's HTTP server, or "" if the server is off.
	HTTP string `json:"http"`

	// Queues maps each queue that the node serves to the weight of that queue.
	Queues map[string]int `json:"queues"`

	// Kinds lists the kinds (job types) for which the node has a handler, in alphabetical order.
	Kinds []string `json:"kinds"`

	// Workers is how many jobs the node's handlers can run at the same time.
	Workers int `json:"workers"`

	// Active is the number of jobs that the node is running, including the jobs of its pull workers. After
	// DrainNodes it also counts the slots for which the node is still fetching jobs.
	Active int `json:"active"`

	// Overrunning is how many of the Active jobs have timed out or were cancelled, while their handlers keep
	// running. Each such handler occupies a worker until it returns.
	Overrunning int `json:"overrunning,omitempty"`

	// Draining is true if the node takes no new jobs: see Client.DrainNodes.
	Draining bool `json:"draining"`

	// Since is when the node started.
	Since time.Time `json:"since"`

	// Members lists up to 50 nodes that this node sees through gossip, including itself.
	Members []string `json:"members"`

	// More is the number of further gossip members that did not fit into Members.
	More int `json:"more"`

	// Unserved lists, by queue, up to 20 kinds of which the node has received jobs in the last few minutes, but
	// for which it has no handler.
	Unserved map[string][]string `json:"unserved,omitempty"`

	// Pulled lists, by queue, the kinds that pull workers have asked this node for in the last few minutes. "*"
	// stands for all kinds. A pull worker is a process that fetches jobs from a node over HTTP, such as a
	// Python or TypeScript worker.
	Pulled map[string][]string `json:"pulled,omitempty"`

	// Leased is how many of the Active jobs are run by pull workers.
	Leased int `json:"leased,omitempty"`

	// PullWorkers lists up to 1,000 live pull workers that either poll this node, or run a job whose lease this
	// node watches for expiry.
	PullWorkers []PullWorkersInfo `json:"pull_workers,omitempty"`

	// MinorFormat is the newest minor version of the data format in Redis that the node understands. A node of
	// release 1.0 reports 0.
	MinorFormat int `json:"minor_format,omitempty"`

	// App names the program whose schedules or queue limits the node declares, and Revision is the version of
	// that program. ScheduleSet identifies the declared schedules: nodes of one app that declare the same
	// schedules report the same value. These fields are set by a node that declares schedules or limits.
	App string `json:"app,omitempty"`

	Revision    string `json:"revision,omitempty"`
	ScheduleSet string `json:"schedule_set,omitempty"`

	// Limits contains the queue limits that the node declares, by queue and then by setting. The values are
	// formatted as users write them.
	Limits map[string]map[string]string `json:"limits,omitempty"`

	// SchedulesSince is when a reload of the node's configuration last changed ScheduleSet or Limits.
	SchedulesSince time.Time `json:"schedules_since,omitzero"`

	// HeartbeatMS is the interval between the node's heartbeats, in milliseconds.
	HeartbeatMS int64 `json:"heartbeat_ms,omitempty"`

	// QueueMax and KindMax limit how many jobs the node runs at the same time, by queue and by kind. They
	// contain only the limits that are lower than Workers.
	QueueMax map[string]int `json:"queue_max,omitempty"`

	KindMax map[string]int `json:"kind_max,omitempty"`

	// Breakers lists up to 20 kinds of which many jobs in a row have failed on the node, or on one of its pull
	// workers. A circuit breaker may pause such a kind there. BreakerModes contains the configured mode of the
	// circuit breaker by kind, as in node.Config.Breaker.
	Breakers []BreakerInfo `json:"breakers,omitempty"`

	BreakerModes map[string]string `json:"breaker_modes,omitempty"`

	// WaitingRetries lists up to 20 kinds whose retries the node has put off, because every attempt of the kind
	// fails.
	WaitingRetries []WaitingRetriesInfo `json:"waiting_retries,omitempty"`

	// LongJobs lists up to 20 kinds whose jobs seem to hang on the node, or on one of its pull
	// workers.
	LongJobs []LongJobsInfo `json:"long_jobs,omitempty"`

	// NeverCompleted lists up to 20 kinds whose jobs have so far only failed on the node, or on one of its pull
	// workers. It leaves out the kinds that fail everywhere.
	NeverCompleted []NeverCompletedInfo `json:"never_completed,omitempty"`

	// Release identifies the node's program, together with the queues and kinds that the node serves with it. It
	// is "" for a node of the command kelpie.
	Release string `json:"release,omitempty"`

	// HasCheckedJobs is true if this node has decoded a sample of the stored jobs. One node of each Release does so.
	HasCheckedJobs bool `json:"has_checked_jobs,omitempty"`

	// Unreadable lists up to 20 kinds with jobs that the node, or one of its pull workers, cannot read.
	Unreadable []UnreadableJobsInfo `json:"unreadable,omitempty"`

	// Passing identifies the requests that the node repeats in order to look past jobs whose kinds it may not
	// take. Nodes that report the same value take turns in sending that request.
	Passing []string `json:"passing,omitempty"`

	// Outboxes describes the outbox tables whose rows the node relays to Redis.
	Outboxes []OutboxInfo `json:"outboxes,omitempty"`

	// PlainTokens lists the sorted names of up to 20 valid API tokens that were sent to the node without TLS,
	// from another address, in the last 5 minutes. Only a node with a TLS certificate lists them.
	PlainTokens []string `json:"plain_tokens,omitempty"`

	// ExpiringTokens maps up to 20 names of API tokens to the earliest expiry of a token with that name. It
	// covers the tokens that expire within 14 days, and expired tokens that were still sent in the last 5
	// minutes.
	ExpiringTokens map[string]time.Time `json:"expiring_tokens,omitempty"`

	// Sweeper is true if the node owns the sweeper lock. The sweeper is the leader that promotes due jobs and
	// recovers the jobs of crashed nodes.
	Sweeper bool `json:"-"`

	// Epoch is the number of the latest sweeper's term of leadership. It is 0 unless Sweeper is true.
	Epoch int64 `json:"-"`

	// Heartbeat is the time of the node's last heartbeat, by Redis's clock.
	Heartbeat time.Time `json:"-"`

	// HeartbeatAge is the time since Heartbeat, by Redis's clock. It is never negative: if the clock was set
	// back, it is how far Heartbeat lies in the future.
	HeartbeatAge time.Duration `json:"-"`
}

// UnreadableJobsInfo describes jobs of one kind whose payloads a node or one of its pull workers cannot decode.
type UnreadableJobsInfo struct {
	// Queue is the queue of the jobs.
	Queue string `json:"queue"`

	// Kind is the kind of the jobs.
	Kind string `json:"kind"`

	// Jobs counts the jobs.
	Jobs int `json:"jobs"`

	// Job is the id of one of the jobs.
	Job string `json:"job"`

	// Error is the first line of that job's error.
	Error string `json:"error,omitempty"`

	// IsPutOff is true if the node has claimed the jobs and has put them off. Otherwise the node has found them in
	// its sample of the stored jobs.
	IsPutOff bool `json:"is_put_off,omitempty"`

	// IsPartial is true if the sample did not cover the whole queue, so that there may be more such jobs.
	IsPartial bool `json:"is_partial,omitempty"`

	// IsNew is true if the release that ran on this node before could run the jobs, and this release is no
	// rollback. Such jobs stop a rollout.
	IsNew bool `json:"is_new,omitempty"`

	// LacksHandler is true if this release has no handler for the jobs at all, and only the former release has one.
	LacksHandler bool `json:"lacks_handler,omitempty"`
}

// KnownMembers returns how many nodes this node sees through gossip, including itself.
func (n NodeInfo) KnownMembers() int { return len(n.Members) + n.More }

// Nodes returns the live nodes, sorted by name, with one entry for each session (see NodeInfo.Session). If a
// node has not described itself yet, its entry contains only Name, Session and the fields that come from Redis.
func (c *Client) Nodes(ctx context.Context) ([]NodeInfo, error) {
	pipe := c.store.Pipeline() // no MULTI: a full Redis refuses even reads in it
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

// nodeInfo builds the NodeInfo of one session. z contains the session and the time of its last heartbeat, and
// infos contains the JSON with which each session has described itself.
func nodeInfo(z redis.Z, infos map[string]string, lock, epoch string, now time.Time) NodeInfo {
	session := z.Member.(string)
	n := NodeInfo{}
	_ = json.Unmarshal([]byte(infos[session]), &n) // unreadable fields stay empty
	n.Session, n.Name = session, cmp.Or(n.Name, jobdata.NodeName(session))
	n.Heartbeat = time.UnixMilli(int64(z.Score)).UTC()
	n.HeartbeatAge = now.Sub(n.Heartbeat).Abs()
	n.Sweeper = store.LockHolder(lock) == session
	if n.Sweeper {
		n.Epoch = jobdata.ParseInt(epoch)
	}
	return n
}

// Served tells which queues and kinds (job types) the live nodes serve, so that you can find jobs that no node
// will run. ServedBy creates it. The zero value stands for a cluster without nodes.
type Served struct {
	breakers []BreakerInfo
	nodes    int
	unknown  bool                // a node has not described itself yet: it may serve anything
	nodesOf  map[string]int      // by queue
	kinds    map[queueKind]bool  // that a node of the queue has a handler for
	refused  map[string][]string // kinds by queue that some node has no handler for
}

type queueKind struct{ queue, kind string }

// ServedBy returns what the given nodes serve. Pass it the result of Client.Nodes. A draining node counts too,
// because it takes jobs again when it resumes or restarts.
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
	return s.unknown || s.kinds[queueKind{queue, kind}] || s.kinds[queueKind{queue, jobdata.AnyKind}]
}

// Breaker returns an open circuit breaker that pauses a kind in a queue, provided that no other node or pull
// worker of the queue runs the kind without failing. Otherwise it returns nil.
func (s Served) Breaker(queue, kind string) *BreakerInfo {
	if i := slices.IndexFunc(s.breakers, func(b BreakerInfo) bool { return b.Queue == queue && b.Kind == kind }); i >= 0 {
		return new(s.breakers[i])
	}
	return nil
}

// UnservedKinds returns, in alphabetical order, the kinds of which the queue has had jobs in the last few
// minutes, but for which no node of the queue has a handler or a pull worker.
func (s Served) UnservedKinds(queue string) []string {
	kinds := slices.DeleteFunc(slices.Clone(s.refused[queue]), func(kind string) bool { return s.Kind(queue, kind) })
	return slices.Compact(slices.Sorted(slices.Values(kinds)))
}

// LostNode is a node that was declared dead, for example after a crash, and has not come back.
type LostNode struct {
	// Name is the name of the node, and Session identifies its run that was declared dead.
	Name, Session string

	// Heartbeat is the time of the node's last heartbeat, by Redis's clock.
	Heartbeat time.Time

	// HeartbeatAge is the time since Heartbeat, by Redis's clock.
	HeartbeatAge time.Duration
}

// LostNodes returns the nodes that were declared dead and whose last heartbeat is at most 24 hours old, sorted
// by name. It leaves out a node if a node of the same name is running again, or has shut down cleanly since.
func (c *Client) LostNodes(ctx context.Context) ([]LostNode, error) {
	pipe := c.store.Pipeline()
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
		last[jobdata.NodeName(z.Member.(string))] = z.Member.(string)
	}
	for _, session := range live.Val() {
		last[jobdata.NodeName(session)] = session
	}
	var out []LostNode
	for _, z := range lost.Val() {
		if at, ok := endedAt[z.Member.(string)]; ok {
			z.Score = min(z.Score, at) // the clock may have been set back after its last heartbeat
		}
		n := LostNode{Session: z.Member.(string), Heartbeat: time.UnixMilli(int64(z.Score)).UTC()}
		n.Name, n.HeartbeatAge = jobdata.NodeName(n.Session), max(now.Val().Sub(n.Heartbeat), 0)
		if last[n.Name] == n.Session && n.HeartbeatAge <= 24*time.Hour {
			out = append(out, n)
		}
	}
	slices.SortFunc(out, func(a, b LostNode) int { return cmp.Compare(a.Name, b.Name) })
	return out, nil
}

// DrainNodes tells nodes to take no new jobs. It identifies each node by its NodeInfo.Session. A node learns of
// the request from the reply to its next heartbeat. The node then lets its handlers finish, without a time
// limit, and keeps running.
//
// DrainNodes does not wait. A node is fully drained when its NodeInfo shows Draining true and Active 0.
//
// A node takes jobs again after ResumeNodes or a restart. A node that only begins a new session, without a
// restart, stays drained. The call is safe to repeat. Nodes of releases without this feature ignore it.
func (c *Client) DrainNodes(ctx context.Context, sessions ...string) error {
	fields := make([]any, 0, 2*len(sessions))
	for _, s := range sessions {
		fields = append(fields, drainMark+s, "1")
	}
	if len(fields) == 0 {
		return nil
	}
	return store.Wrap("drain", "", "", c.store.Force(ctx, func(pipe store.Pipe) {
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
