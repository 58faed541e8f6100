package api

import (
	"context"
	"net/http"
	"slices"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Deploy scripts and operators use these routes to list the nodes, and to drain a node before a restart. Any node
// answers for the whole cluster, because the list and the order to drain go through Redis. Only /v1/ready is about
// the answering node itself: a load balancer calls it, without a token.

type nodeList struct {
	Nodes []view.Node `json:"nodes"`
	Lost  []view.Node `json:"lost" doc:"Nodes that were declared dead within the last day and have not come back."`
}

type nodeOrder struct {
	Name     string `json:"name"`
	Draining bool   `json:"draining" doc:"What the node was told. It learns this with its next heartbeat."`
}

type readiness struct {
	Status string `json:"status" enum:"ready"`
}

func nodeRoutes() []route {
	const sessions, allQueues = "Sessions are empty without the role operate.", "The token needs all queues."
	return []route{{
		pattern: "GET /v1/nodes", id: "listNodes", summary: "List nodes", doc: sessions,
		roles: needs(access.Read), answers: answers{200: nodeList{}}, serve: listNodes,
	}, {
		pattern: "POST /v1/nodes/{node}/drain", id: "drainNode", summary: "Tell a node to take no more jobs",
		doc:   "It is drained when /v1/nodes shows draining true and active 0. " + allQueues,
		roles: needs(access.Operate), answers: answers{200: nodeOrder{}}, serve: func(c *call) error { return orderNode(c, true, c.operator().DrainNodes) },
	}, {
		pattern: "POST /v1/nodes/{node}/resume", id: "resumeNode", summary: "Tell a node to take jobs again", doc: allQueues,
		roles: needs(access.Operate), answers: answers{200: nodeOrder{}}, serve: func(c *call) error { return orderNode(c, false, c.operator().ResumeNodes) },
	}, {
		pattern: "GET /v1/sweeper", id: "getSweeper", summary: "Show the node that promotes due jobs and recovers lost ones", doc: sessions,
		roles: needs(access.Read), answers: answers{200: view.Sweeper{}}, serve: getSweeper,
	}, {
		pattern: "GET /v1/ready", id: "ready", summary: "Ask whether a load balancer should use this node", doc: "200 until the node drains, then 503.",
		answers: answers{200: readiness{}}, serve: getReady,
	}}
}

func readNodes(ctx context.Context, c *queue.Client) (nodeList, error) {
	live, err := nodestore.Of(c).Nodes(ctx)
	if err != nil {
		return nodeList{}, err
	}
	lost, err := nodestore.Of(c).LostNodes(ctx)
	return nodeList{view.WithWorkers(view.Map(live, view.NodeOf), view.PullWorkers(live)), view.Map(lost, func(n nodestore.LostNode) view.Node {
		v := view.NodeOf(nodestore.NodeInfo{Name: n.Name, Session: n.Session, HeartbeatAge: n.HeartbeatAge})
		v.Lost = true
		return v
	})}, err
}

// visibleNodes returns a copy of the list without the sessions, queues and kinds that the caller may not see.
func (c *call) visibleNodes(l nodeList) nodeList {
	visible := func(n view.Node) view.Node {
		if n.Session = c.session(n.Session); slices.ContainsFunc(n.Queues, c.hidden) {
			n.Queues, n.Kinds = slices.DeleteFunc(slices.Clone(n.Queues), c.hidden), []string{}
		}
		n.PulledQueues = slices.DeleteFunc(slices.Clone(n.PulledQueues), c.hidden)
		n.PullWorkers = view.VisibleWorkers(n.PullWorkers, func(name string) bool { return !c.hidden(name) })
		n.Breakers = slices.DeleteFunc(slices.Clone(n.Breakers), func(b view.Breaker) bool { return c.hidden(b.Queue) })
		n.Unreadable = slices.DeleteFunc(slices.Clone(n.Unreadable), func(u view.Unreadable) bool { return c.hidden(u.Queue) })
		n.LongJobs = slices.DeleteFunc(slices.Clone(n.LongJobs), func(l view.LongJobs) bool { return c.hidden(l.Queue) })
		n.NeverCompleted = slices.DeleteFunc(slices.Clone(n.NeverCompleted), func(k view.NeverCompleted) bool { return c.hidden(k.Queue) })
		return n
	}
	return nodeList{view.Map(l.Nodes, visible), view.Map(l.Lost, visible)}
}

func listNodes(c *call) error {
	l, err := readNodes(c.ctx, c.client)
	if err != nil {
		return err
	}
	return c.reply(http.StatusOK, c.visibleNodes(l))
}

func orderNode(c *call, draining bool, tell func(context.Context, []nodestore.NodeInfo) error) error {
	if !c.caller.AllQueues() {
		return forbidden.errorf("token %s may use only some queues; to drain or resume a node it needs the queue *", c.caller.Name)
	}
	name := c.r.PathValue("node")
	nodes, err := nodestore.Of(c.client).Nodes(c.ctx)
	if err != nil {
		return problemOf(err, false)
	}
	if nodes = slices.DeleteFunc(nodes, func(n nodestore.NodeInfo) bool { return n.Name != name }); len(nodes) == 0 {
		return notFound.errorf("no such node: %s; /v1/nodes lists them", name)
	}
	if err := tell(c.ctx, nodes); err != nil {
		return err
	}
	return c.reply(http.StatusOK, nodeOrder{name, draining})
}

func getSweeper(c *call) error {
	leader, err := view.ReadLeader(c.ctx, c.client)
	if err != nil {
		return err
	}
	s := view.SweeperOf(leader)
	s.Session, s.Lock.Value = c.session(s.Session), c.session(s.Lock.Value)
	return c.reply(http.StatusOK, s)
}

func getReady(c *call) error {
	if c.source.Draining() {
		return draining.errorf("this node drains; send new requests to another node")
	}
	return c.reply(http.StatusOK, readiness{"ready"})
}
