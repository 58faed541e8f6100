package gossip

import "github.com/kelpiehq/kelpie/cluster"

// AnnounceOutage tells what this node knows about the latest outage of Redis. Call it only after gossip has started.
func (p *Peers) AnnounceOutage(note string) { p.announce(func(m *cluster.Meta) { m.Outage = note }) }
