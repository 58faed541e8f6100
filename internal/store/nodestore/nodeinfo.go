package nodestore

import (
	"time"
)

// NodeInfo describes a node, which is a process that runs jobs. Each node stores its NodeInfo in Redis as JSON, so
// that commands, the dashboard and other nodes can see what it serves and what fails on it, without connecting to
// it. The last four fields are not part of that JSON: Store.Nodes fills them in from other keys.
type NodeInfo struct {
	// Name is the name of the node.
	Name string `json:"name"`

	// Session identifies the current run of the node, and owns the node's active jobs. A node begins a new
	// session when it restarts or was declared dead.
	Session string `json:"session"`

	// Version is the version of the node's program. For a node in your own program, that is not Kelpie's version.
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

	// Draining is true if the node takes no new jobs: see Store.DrainNodes.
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

	// Passing identifies the requests that the node repeats in order to look past waiting jobs of kinds that it may
	// not take, to find jobs behind them. Nodes that report the same value take turns in sending that request.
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

// PullWorkersInfo describes the live pull workers of a node that ask for the same queues and kinds (job types).
// A pull worker is a process that fetches jobs from a node over HTTP, such as a Python or TypeScript worker.
type PullWorkersInfo struct {
	// Queues lists the queues from which the workers take jobs.
	Queues []string `json:"queues"`

	// Kinds lists up to 50 kinds that the workers ask for. "*" stands for all kinds. The list is empty if the
	// workers have not polled this node.
	Kinds []string `json:"kinds,omitempty"`

	// MoreKinds is the number of further kinds that did not fit into Kinds.
	MoreKinds int `json:"more_kinds,omitempty"`

	// Workers describes each of the workers.
	Workers []PullWorkerInfo `json:"workers"`
}

// PullWorkerInfo describes a pull worker as one node sees it.
type PullWorkerInfo struct {
	// Name is the name that the worker gives in its calls.
	Name string `json:"name"`

	// Address is the address from which the worker calls. It is "" if Name begins with the worker's host.
	Address string `json:"address,omitempty"`

	// Slots is how many jobs the worker can run at the same time, or 0 if the worker does not say.
	Slots int `json:"slots,omitempty"`

	// Jobs is the number of the worker's jobs whose leases this node watches for expiry.
	Jobs int `json:"jobs,omitempty"`

	// SilentMS is the time from the worker's last call to the node's last heartbeat, in milliseconds. It is 0
	// during a poll, and for 2 s after a call.
	SilentMS int64 `json:"silent_ms,omitempty"`

	// AgentID identifies the process of an agent, which is a worker that runs the crontabs of its host. It is
	// "" for other workers, and for an agent that shares its name on purpose. The polls that carry an AgentID
	// are listed separately from the agent's other calls.
	AgentID string `json:"agent_id,omitempty"`

	// UnreportedFaults counts the faults that an agent cannot report, because the nodes reject the schedule
	// that lists these faults. It is 0 for other workers.
	UnreportedFaults int `json:"unreported_faults,omitempty"`

	// FormerHost and PresentHost are the two names of an agent's host, if the agent cannot tell whether that host
	// was renamed or cloned. Otherwise they are "".
	FormerHost  string `json:"former_host,omitempty"`
	PresentHost string `json:"present_host,omitempty"`
}

// OutboxInfo describes the relay of an outbox. An outbox is a database table into which an application inserts
// jobs within its own transactions, and the relay enqueues these rows in Redis. See package queue/outbox.
type OutboxInfo struct {
	// Name is the name of the outbox.
	Name string `json:"name"`

	// Pending is the number of rows that wait to be relayed, including the rows that Held counts.
	Pending int64 `json:"pending,omitempty"`

	// OldestMS is the age, in milliseconds, of the first pending row that Held does not count.
	OldestMS int64 `json:"oldest_ms,omitempty"`

	// Bad is the number of rows that are marked with an error, because they cannot become jobs.
	Bad int64 `json:"bad,omitempty"`

	// Error says why the relay is failing at present, or is "".
	Error string `json:"error,omitempty"`

	// Warning describes a setting of the database that can hide or change rows, or is "".
	Warning string `json:"warning,omitempty"`

	// FullQueue names a queue whose rows wait because the queue is at its capacity, or is "". Of several such
	// queues it names the first in alphabetical order.
	FullQueue string `json:"full_queue,omitempty"`

	// Held is the number of rows that wait until their job id is free again, or wait behind an earlier row of
	// their group with OrderStrict.
	Held int64 `json:"held,omitempty"`

	// HeldMS is the age, in milliseconds, of the first row that Held counts.
	HeldMS int64 `json:"held_ms,omitempty"`

	// Reserved is how many of the Held rows wait because a cancelled or removed job still reserves their id.
	Reserved int64 `json:"reserved,omitempty"`

	// Relayed counts the rows that have become jobs since the relay was created. Duplicates, and rows that were
	// sent a second time, do not count.
	Relayed int64 `json:"relayed,omitempty"`

	// Duplicates counts the rows that created no job because their id, unique key or uuid was already taken,
	// since the relay was created.
	Duplicates int64 `json:"duplicates,omitempty"`

	// Errors counts the failures of the database or of Redis since the relay was created.
	Errors int64 `json:"errors,omitempty"`
}
