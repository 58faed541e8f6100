package doctor

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/ops/gossipconf"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// Nodes detect each other's crashes quickly by gossip, which needs both TCP and UDP between all machines. A
// firewall that blocks one of the two is easy to miss, because jobs still run. So "kelpie doctor" pings the gossip
// port of each live node from this machine, ten times with each protocol. No answer at all means a closed port.
// Three or more lost or late answers out of the twenty suggest packet loss.

const (
	maxPeers    = 100             // the most nodes that are pinged
	pingTimeout = 2 * time.Second // for each ping
	fresh       = 5 * time.Second // a node with an older heartbeat is not pinged

	pings     = 10 // to each node by each protocol
	pingEvery = 50 * time.Millisecond
	// A lost packet is sent again after 250 ms with UDP, and after 1 s with TCP. So a ping that takes lateAfter
	// longer than the fastest ping has probably lost a packet.
	lateAfter = 200 * time.Millisecond
	// leastLoss is how many pings of a node must be lost or late for a warning.
	leastLoss = 3
)

// probe is the result of the pings to one node by one protocol.
type probe struct {
	answered int
	missed   int // not answered, or late
}

// runProbe calls ping ten times. The calls overlap, so that a node that does not answer costs one timeout and not
// ten.
func runProbe(ctx context.Context, ping func(context.Context) error) probe {
	var mu sync.Mutex
	var took []time.Duration // the durations of the answered pings
	var asking sync.WaitGroup
	for range pings {
		asking.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, pingTimeout)
			defer cancel()
			sent := time.Now()
			if ping(ctx) == nil {
				mu.Lock()
				defer mu.Unlock()
				took = append(took, time.Since(sent))
			}
		})
		time.Sleep(pingEvery)
	}
	asking.Wait()
	p := probe{answered: len(took), missed: pings - len(took)}
	for _, d := range took {
		if d > slices.Min(took)+lateAfter {
			p.missed++
		}
	}
	return p
}

// checkPeers pings each node by TCP and by UDP.
func (d *doctor) checkPeers(ctx context.Context) []finding {
	var peers []nodestore.NodeInfo
	for _, n := range d.nodes {
		if n.Gossip != "" && n.HeartbeatAge < fresh && len(peers) < maxPeers {
			peers = append(peers, n)
		}
	}
	if d.nodesErr != nil || d.Config.Gossip == "off" || len(peers) == 0 {
		return nil
	}
	keys, err := d.gossipKeys(ctx)
	if err != nil {
		return []finding{errorFinding(d.explain(err))}
	}
	tcp, udp := make([]probe, len(peers)), make([]probe, len(peers))
	var asking sync.WaitGroup
	for i, n := range peers {
		asking.Go(func() {
			tcp[i] = runProbe(ctx, func(ctx context.Context) error { return cluster.PingTCP(ctx, n.Gossip, d.Prefix) })
		})
		asking.Go(func() {
			udp[i] = runProbe(ctx, func(ctx context.Context) error { return cluster.PingUDP(ctx, n.Gossip, d.Prefix, keys) })
		})
	}
	asking.Wait()
	return judgePeers(peers, tcp, udp)
}

// judgePeers turns the results of the pings into findings. It advises opening a port only if no ping at all got
// through that port.
func judgePeers(peers []nodestore.NodeInfo, tcp, udp []probe) (all []finding) {
	var well []string
	for i, n := range peers {
		host, port, _ := net.SplitHostPort(n.Gossip)
		byTCP, byUDP, missed := tcp[i].answered > 0, udp[i].answered > 0, tcp[i].missed+udp[i].missed
		switch {
		case byTCP && byUDP && missed < leastLoss:
			well = append(well, n.Name)
		case byTCP && byUDP:
			all = append(all, warn(`its port is open; look for packet loss with "ping -c 100 -i 0.2 `+host+`", and check the load of both machines`,
				"packets to %s at %s seem to get lost: %d of %d pings were answered late or not at all", n.Name, n.Gossip, missed, 2*pings))
		case byTCP:
			all = append(all, warn("open UDP port "+port+" between this machine and "+host+", in both directions; if it is open, compare the gossip keys",
				"%s at %s answers by TCP and not by UDP", n.Name, n.Gossip))
		case byUDP:
			all = append(all, warn("open TCP port "+port+" between this machine and "+host+", in both directions", "%s at %s answers by UDP and not by TCP", n.Name, n.Gossip))
		case net.ParseIP(host).IsLoopback():
			all = append(all, warn("give it an address that all reach: --gossip eth0:7946 there", "%s advertises %s, which other machines cannot reach", n.Name, n.Gossip))
		default:
			all = append(all, warn("open TCP and UDP port "+port+" between this machine and "+host+", in both directions", "%s at %s does not answer, neither by TCP nor by UDP", n.Name, n.Gossip))
		}
	}
	if len(well) > 0 {
		all = append([]finding{fine("reached by TCP and UDP: %s", cli.FirstOf(well))}, all...)
	}
	return all
}

// gossipKeys returns the keys that a node with these settings would use now. Unlike a node, it stores no shared key
// in Redis if there is none yet.
func (d *doctor) gossipKeys(ctx context.Context) ([][]byte, error) {
	from, err := gossipconf.ReadKeys(d.Config.GossipKeys, d.Config.GossipKeyFile)
	if err != nil {
		return nil, err
	}
	return from.Keys(func() ([]byte, error) { return store.Of(d.client).GossipKey(ctx, nil) })
}
