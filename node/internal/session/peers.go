package session

import (
	"context"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/node/internal/fleet"
)

// Gossip runs for the whole life of a node, but needs some things that only the current session or Redis knows. The
// methods here provide them. Above all, they read the gossip addresses of the other nodes from Redis, so that nodes
// find each other without a configured list.

// Beats reports whether this node has recently seen a heartbeat of the session id. In a large cluster it can be
// false for a live session, because most nodes do not watch all sessions.
func (r *Runner) Beats(id string) bool {
	s := r.Current()
	return s != nil && s.watch.Fresh(id, time.Now())
}

// NudgeLock makes the current session try at once to get the sweeper's lock.
func (r *Runner) NudgeLock() {
	if s := r.Current(); s != nil {
		s.lock.Nudge()
	}
}

// PeerAddrs returns the gossip addresses of the other live nodes, from Redis.
func (r *Runner) PeerAddrs(ctx context.Context) ([]string, error) {
	return r.gossipAddrs(ctx, r.env.Lease)
}

// KnownAddrs is like PeerAddrs, but also includes nodes with an old heartbeat, because all heartbeats get old
// during an outage of Redis.
func (r *Runner) KnownAddrs(ctx context.Context) ([]string, error) { return r.gossipAddrs(ctx, ever) }

// gossipAddrs returns the addresses of the other nodes whose last heartbeat is younger than age.
func (r *Runner) gossipAddrs(ctx context.Context, age time.Duration) ([]string, error) {
	nodes, err := r.env.Redis.Nodes.Read(ctx, r.peersMaxAge())
	if err != nil {
		return nil, err
	}
	own := ""
	if s := r.Current(); s != nil {
		own = s.id
	}
	var addrs []string
	for _, other := range nodes {
		if other.Session != own && other.Gossip != "" && other.HeartbeatAge < age {
			addrs = append(addrs, other.Gossip)
		}
	}
	return addrs, nil
}

// peersMaxAge returns how old the list of nodes may be in which gossip looks for nodes to join. A large cluster may
// use an old list while gossip reaches every session. In all other cases the list is read anew.
func (r *Runner) peersMaxAge() time.Duration {
	s, known := r.Current(), r.env.Redis.Nodes.Last()
	if s == nil || len(known) <= fleet.Few || len(known) != s.sessionCount() {
		return 0
	}
	reached := map[string]bool{s.id: true}
	for _, id := range r.env.Peers.Sessions() {
		reached[id] = true
	}
	if slices.ContainsFunc(known, func(other nodestore.NodeInfo) bool { return !reached[other.Session] }) {
		return 0
	}
	return fleet.LongestAge(len(known))
}
