package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// To break the gossip between two particular nodes of a chaos run, each node needs an address of its own, although
// all run on one computer. The first half of this file provides these addresses: a loopback address for each node
// on Linux, and a port for each node elsewhere. (netns_linux.go has a third way.)
//
// The second half writes links.json, which says which packets between which nodes must be lost, delayed or
// repeated. The nodes read that file and apply it to what they send.

// network gives the nodes their addresses. enter wraps a node's command line so that the node runs in the network,
// and plug connects or disconnects a node.
type network interface {
	open(ctx context.Context) error
	host() string           // address for the servers of the run
	gossip(node int) string // --gossip of a node
	peer(node int) string   // the node's address in links.json: "IP" or "IP:port"
	enter(node int, program string, args []string) (string, []string)
	plug(node int, in bool) error
	close() error
}

func newNetwork(s Spec) network {
	switch {
	case s.Netns:
		return newNamespaces(s)
	case runtime.GOOS == "linux":
		return &loopback{}
	default:
		return &ports{nodes: s.Settings.Nodes}
	}
}

var errNoPlug = errors.New("only a node with its own network namespace can be unplugged")

// loopback gives each node its own IP address, which works because on Linux all of 127.0.0.0/8 belongs to this
// machine. All nodes use the same port, and keep it over restarts.
type loopback struct{ port string }

// freePorts returns n different ports of a host that are free now for both TCP and UDP.
func freePorts(host string, n int) (ports []string, err error) {
	for range n {
		tcp, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err != nil {
			return nil, err
		}
		defer tcp.Close() // stays open until all are chosen
		udp, err := net.ListenPacket("udp", tcp.Addr().String())
		if err != nil {
			return nil, fmt.Errorf("a port for gossip: %w", err)
		}
		defer udp.Close()
		ports = append(ports, strconv.Itoa(tcp.Addr().(*net.TCPAddr).Port))
	}
	return ports, nil
}

func (l *loopback) open(context.Context) error {
	free, err := freePorts(l.peer(0), 1)
	if err == nil {
		l.port = free[0]
	}
	return err
}

func (loopback) close() error             { return nil }
func (loopback) host() string             { return "127.0.0.1" }
func (loopback) peer(node int) string     { return fmt.Sprintf("127.0.66.%d", node+1) }
func (l loopback) gossip(node int) string { return net.JoinHostPort(l.peer(node), l.port) }
func (loopback) plug(int, bool) error     { return errNoPlug }
func (loopback) enter(_ int, program string, args []string) (string, []string) {
	return program, args
}

// ports gives each node its own port on 127.0.0.1, for systems other than Linux.
type ports struct {
	loopback
	nodes int
	port  []string
}

func (p *ports) open(context.Context) (err error) {
	p.port, err = freePorts(p.host(), p.nodes)
	return err
}

func (p *ports) peer(node int) string   { return net.JoinHostPort(p.host(), p.port[node]) }
func (p *ports) gossip(node int) string { return p.peer(node) }

// linksFile is read by nodes with --chaos.
const linksFile = "links.json"

// Link describes the faults of gossip from one node to another. The zero value lets everything pass. A TCP stream
// loses no data, because TCP sends lost packets again, but it hangs if all packets are lost.
type Link struct {
	Drop      float64       `json:"drop,omitempty"`      // share of packets that is lost; 1: all
	Duplicate float64       `json:"duplicate,omitempty"` // share of packets that arrives twice
	Delay     time.Duration `json:"delay,omitempty"`     // added to each packet
	Jitter    time.Duration `json:"jitter,omitempty"`    // the most random extra delay, which reorders packets
}

// Links are the gossip links between the nodes. Each change is written at once and
// takes effect within 20 ms. The methods are safe for concurrent use.
type Links struct {
	path  string
	seed  uint64
	peers map[string]string // address -> name
	names []string

	mu    sync.Mutex
	links map[way]Link
}

type way struct{ from, to string }

// linksJSON is the format of links.json, which package node/internal/faulty reads.
type linksJSON struct {
	Seed  uint64            `json:"seed"`
	Peers map[string]string `json:"peers"`
	Links []linkJSON        `json:"links"`
}

type linkJSON struct {
	From string `json:"from"`
	To   string `json:"to"`
	Link
}

// openLinks writes a file that lets everything pass.
func openLinks(path string, seed uint64, names []string, at network) (*Links, error) {
	l := &Links{path: path, seed: seed, peers: map[string]string{}, names: names, links: map[way]Link{}}
	for i, name := range names {
		l.peers[at.peer(i)] = name
	}
	return l, l.write()
}

// Set changes the link from one node to another. The other direction has a link of
// its own.
func (l *Links) Set(from, to string, link Link) error {
	if !slices.Contains(l.names, from) || !slices.Contains(l.names, to) || from == to {
		return fmt.Errorf("link from %q to %q: not two nodes of the cluster", from, to)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.links[way{from, to}] = link; link == (Link{}) {
		delete(l.links, way{from, to})
	}
	return l.write()
}

// write replaces the whole file, so a reader never sees half of it.
func (l *Links) write() error {
	file := linksJSON{Seed: l.seed, Peers: l.peers, Links: []linkJSON{}}
	for w, k := range l.links {
		file.Links = append(file.Links, linkJSON{w.from, w.to, k})
	}
	slices.SortFunc(file.Links, func(a, b linkJSON) int {
		return slices.Compare([]string{a.From, a.To}, []string{b.From, b.To})
	})
	if err := os.MkdirAll(filepath.Dir(l.path), 0o755); err != nil {
		return err
	}
	return history.Save(l.path, file)
}
