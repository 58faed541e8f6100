package gossip

import "github.com/kelpiehq/kelpie/cluster"

// AnnounceOutage tells the other nodes what this node knows about the latest outage of Redis, so that they can
// agree without Redis on which node sends the alert. note is the text of an outage.Note. Call it only after gossip
// has started.
func (p *Peers) AnnounceOutage(note string) { p.announce(func(m *cluster.Meta) { m.Outage = note }) }
