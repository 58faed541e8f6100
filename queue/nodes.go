package queue

import (
	"context"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// A deployment script needs to see which nodes are running, and to let a node finish its jobs before the machine is
// stopped. Both go through Redis, so the client needs no connection to the nodes. NodeInfo is the public part of
// the larger description that each node stores there (see package nodestore).

// NodeInfo describes a node, which is a process that runs jobs.
type NodeInfo struct {
	// Name is the name of the node.
	Name string

	// Session identifies the current run of the node, and owns the node's active jobs. A node begins a new
	// session when it restarts or was declared dead.
	Session string

	// Version is the version of the node's program. For a node in your own program, that is not Kelpie's version.
	Version string

	// Gossip is the address at which the node gossips with other nodes, or "" if gossip is off.
	Gossip string

	// HTTP is the address of the node's HTTP server, or "" if the server is off.
	HTTP string

	// Queues maps each queue that the node serves to the weight of that queue.
	Queues map[string]int

	// Kinds lists the kinds (job types) for which the node has a handler, in alphabetical order.
	Kinds []string

	// Workers is how many jobs the node's handlers can run at the same time.
	Workers int

	// Active is the number of jobs that the node is running, including the jobs of its pull workers. After
	// DrainNodes it also counts the slots for which the node is still fetching jobs.
	Active int

	// Draining is true if the node takes no new jobs: see Client.DrainNodes.
	Draining bool

	// Since is when the node started.
	Since time.Time

	// Members lists up to 50 nodes that this node sees through gossip, including itself.
	Members []string

	// More is the number of further gossip members that did not fit into Members.
	More int

	// Sweeper is true if the node owns the sweeper lock. The sweeper is the leader that promotes due jobs and
	// recovers the jobs of crashed nodes.
	Sweeper bool

	// Heartbeat is the time of the node's last heartbeat, by Redis's clock.
	Heartbeat time.Time
}

// KnownMembers returns how many nodes this node sees through gossip, including itself.
func (n NodeInfo) KnownMembers() int { return len(n.Members) + n.More }

// Nodes returns the live nodes, sorted by name, with one entry for each session (see NodeInfo.Session). If a node
// has not described itself yet, its entry contains only Name, Session, Sweeper and Heartbeat.
func (c *Client) Nodes(ctx context.Context) ([]NodeInfo, error) {
	all, err := nodestore.Of(c).Nodes(ctx)
	if err != nil {
		return nil, err
	}
	nodes := make([]NodeInfo, len(all))
	for i, n := range all {
		nodes[i] = NodeInfo{
			Name: n.Name, Session: n.Session, Version: n.Version, Gossip: n.Gossip, HTTP: n.HTTP, Queues: n.Queues,
			Kinds: n.Kinds, Workers: n.Workers, Active: n.Active, Draining: n.Draining, Since: n.Since,
			Members: n.Members, More: n.More, Sweeper: n.Sweeper, Heartbeat: n.Heartbeat,
		}
	}
	return nodes, nil
}

// DrainNodes tells nodes to take no new jobs. It identifies each node by its NodeInfo.Session. A node learns of
// the request from the reply to its next heartbeat. The node then lets its handlers finish, without a time
// limit, and keeps running.
//
// DrainNodes does not wait. A node is fully drained when its NodeInfo shows Draining true and Active 0.
//
// A node takes jobs again after ResumeNodes or a restart. A node that only begins a new session, without a
// restart, stays drained. The call is safe to repeat.
func (c *Client) DrainNodes(ctx context.Context, sessions ...string) error {
	return nodestore.Of(c).DrainNodes(ctx, sessions...)
}

// ResumeNodes undoes DrainNodes: the nodes take jobs again after their next heartbeat.
// Repeated calls are harmless.
func (c *Client) ResumeNodes(ctx context.Context, sessions ...string) error {
	return nodestore.Of(c).ResumeNodes(ctx, sessions...)
}

// OutboxInfo describes the relay of an outbox, which moves jobs from a table of your database to Redis. The method
// Info of outbox.Relay returns it.
//
// It has:
//
//	// Name is the name of the outbox.
//	Name string
//	// Pending is the number of rows that wait to be relayed, including the rows that Held counts.
//	Pending int64
//	// OldestMS is the age, in milliseconds, of the first pending row that Held does not count.
//	OldestMS int64
//	// Bad is the number of rows that are marked with an error, because they cannot become jobs.
//	Bad int64
//	// Error says why the relay is failing at present, or is "".
//	Error string
//	// Warning describes a setting of the database that can hide or change rows, or is "".
//	Warning string
//	// FullQueue names a queue whose rows wait because the queue is at its capacity, or is "". Of several such
//	// queues it names the first in alphabetical order.
//	FullQueue string
//	// Held is the number of rows that wait until their job id is free again, or wait behind an earlier row of
//	// their group with OrderStrict.
//	Held int64
//	// HeldMS is the age, in milliseconds, of the first row that Held counts.
//	HeldMS int64
//	// Reserved is how many of the Held rows wait because a cancelled or removed job still reserves their id.
//	Reserved int64
//	// Relayed counts the rows that have become jobs since the relay was created. Duplicates, and rows that were
//	// sent a second time, do not count.
//	Relayed int64
//	// Duplicates counts the rows that created no job because their id, unique key or uuid was already taken,
//	// since the relay was created.
//	Duplicates int64
//	// Errors counts the failures of the database or of Redis since the relay was created.
//	Errors int64
type OutboxInfo = nodestore.OutboxInfo
