// Package cluster starts and stops the nodes that a chaos run tests. Each node is a real "kelpie node" process, so
// that a fault can kill or freeze it. The package also sets up what lets faults act between the nodes: their
// network and their wall clocks.
//
//	New ─▶ Open: network, links.json ─▶ Start: all nodes ─▶ WaitHealthy ─▶ ... ─▶ End: SIGTERM ─▶ Close: the network
//
// A node keeps its name over restarts. Each start is a new process and a new session. All processes belong to
// Spec.Group, so none of them survives the run.
//
// # Links
//
// Nodes watch each other by gossip, and also connect to a silent node to see whether its process has ended. A node
// that was started with --chaos DIR damages this traffic itself, as DIR/links.json says (see package
// node/internal/faulty). The file has one link for each direction between two nodes, on which packets can be lost,
// delayed and repeated.
//
// A packet carries only an address, and no node name. So each node gossips from its own address: 127.0.66.1, .2,
// ... on Linux, and one loopback address with fixed ports elsewhere. A change of a link takes effect within 20 ms.
// It does not affect a connection that is being opened, or a packet that is on its way.
//
// # Network namespaces
//
// With Spec.Netns, each node gets its own network namespace on a bridge. That needs Linux, root and the program ip.
// A node can then be cut off from everything, see Node.Unplug. The proxies for Redis listen on Cluster.Host, which
// is this machine's address on the bridge. With Settings.RoundTrip, each packet between two namespaces is delayed.
//
// # Clocks
//
// A node with a clock skew runs another build of the same sources, in which time.Now is off by KELPIE_CHAOS_SKEW
// (see Skewed). Its monotonic clock stays right.
package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/internal/basics/atomicfile"
	"github.com/kelpiehq/kelpie/internal/lab/machines"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Spec says which nodes to run, and how.
type Spec struct {
	Group  *process.Group // owns the processes; the caller closes it
	Kelpie string         // path of the program under test
	Dir    string         // the run's folder; nodes get it as --chaos
	Prefix string         // the key prefix in Redis
	// RedisURL returns the address of Redis for a node, by the node's number from 0. It is called at each start of
	// a process.
	RedisURL func(node int) string

	// Settings must set Nodes and Workers. Where another setting is zero, "kelpie node" uses its default.
	Settings history.Settings
	Seed     uint64 // for the random faults of the links

	Netns bool // a network namespace for each node

	Skew   map[int]time.Duration // how far a node's wall clock is off, by its number from 0
	Skewed string                // the program for those nodes, built by Skewed

	OldNodes  int    // this many nodes, the first ones, run OldKelpie; their clocks are right
	OldKelpie string // the program of another release

	// Lost, if set, is called on another goroutine when a node ends unexpectedly: it was neither killed nor asked
	// to end, or it panicked after it was asked.
	Lost func(name string, err error)
}

// maxNodes is the number of addresses in one network.
const maxNodes = 250

// check returns all problems at once.
func (s *Spec) check() error {
	var problems []error
	require := func(ok bool, format string, a ...any) {
		if !ok {
			problems = append(problems, fmt.Errorf("cluster: "+format, a...))
		}
	}
	n := s.Settings.Nodes
	require(s.Group != nil, "needs a process group")
	require(s.Kelpie != "" && s.Dir != "" && s.RedisURL != nil, "needs a program, a folder and the address of Redis")
	require(n >= 1 && n <= maxNodes, "%d nodes: must be 1 to %d", n, maxNodes)
	require(len(s.Skew) == 0 || s.Skewed != "", "clocks that are off need the build for them")
	return errors.Join(problems...)
}

// Cluster is the nodes of a run. Its methods are safe for concurrent use once Open has
// returned.
type Cluster struct {
	spec    Spec
	dir     string // absolute
	nodes   []*Node
	links   *Links
	network network
	token   string // for the nodes' HTTP API

	moreQueues, moreArgs []string
	allowsJobLoss        bool
}

// AllowJobLoss lets the nodes start on a Redis that would lose jobs. Call it before the nodes start.
func (c *Cluster) AllowJobLoss() { c.allowsJobLoss = true }

// Extend gives each node further flags, and one more queue unless that is "". Call it before the nodes start.
func (c *Cluster) Extend(queue string, args []string) {
	c.moreQueues, c.moreArgs = strings.Fields(queue), args
}

// New returns a cluster that does not run yet. It does no I/O.
func New(s Spec) (*Cluster, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	c := &Cluster{spec: s}
	for i := range s.Settings.Nodes {
		c.nodes = append(c.nodes, newNode(c, i))
	}
	return c, nil
}

// Open sets up the network and writes links.json. The caller must call Close, even after an error.
func (c *Cluster) Open(ctx context.Context) (err error) {
	if c.dir, err = filepath.Abs(c.spec.Dir); err != nil {
		return err
	}
	c.network = newNetwork(c.spec)
	if err := c.network.open(ctx); err != nil {
		return err
	}
	if err := errors.Join(c.openAPI(), c.writeConfig()); err != nil {
		return err
	}
	var names []string
	for _, n := range c.nodes {
		names = append(names, n.Name())
	}
	c.links, err = openLinks(filepath.Join(c.dir, linksFile), c.spec.Seed, names, c.network)
	return err
}

// tokensFile is the token file of the nodes.
const tokensFile = "tokens"

// namespaceAPIPort is the HTTP port of a node that has its own network namespace. A port that is free outside the
// namespace may be taken inside it by an outgoing connection. This port is safe, because it is below the range that
// outgoing connections use.
const namespaceAPIPort = "8080"

// openAPI creates a token and gives each node an HTTP address, if anything in the run calls the API: pull workers,
// a soak test, readers of output, or the agents of crontabs.
func (c *Cluster) openAPI() error {
	if s := c.spec.Settings; s.PullWorkers == 0 && !s.Soak && !s.Crontabs && !s.Work.Written {
		return nil
	}
	ports, err := freePorts(c.Host(), len(c.nodes))
	if err != nil {
		return err
	}
	for i, n := range c.nodes {
		host, _, _ := strings.Cut(c.network.peer(i), ":")
		if c.spec.Netns {
			ports[i] = namespaceAPIPort
		}
		n.api = host + ":" + ports[i]
	}
	c.token = "klp_" + rand.Text()
	return atomicfile.Write(filepath.Join(c.dir, tokensFile), fmt.Appendf(nil, "chaos work,enqueue,read,payload,operate * sha256:%x\n", sha256.Sum256([]byte(c.token))), 0o644)
}

// API returns the token for the nodes' HTTP API, and "NAME=URL" for each node.
func (c *Cluster) API() (token string, nodes []string) {
	for _, n := range c.nodes {
		nodes = append(nodes, n.Name()+"=http://"+n.api)
	}
	return c.token, nodes
}

// Host returns the address on which a server must listen so that the nodes can reach it: the loopback address, or
// this machine's address on the bridge.
func (c *Cluster) Host() string { return c.network.host() }

// Hosts returns the network namespaces of the nodes. It needs Spec.Netns.
func (c *Cluster) Hosts() (all []machines.Host) {
	for i, n := range c.nodes {
		enter := func(program string, args []string) (string, []string) { return c.network.enter(i, program, args) }
		all = append(all, machines.Host{Name: n.Name(), IP: c.network.peer(i), Enter: enter})
	}
	return all
}

// Links are the gossip links between the nodes.
func (c *Cluster) Links() *Links { return c.links }

// Nodes returns all nodes by number, also those that do not run.
func (c *Cluster) Nodes() []*Node { return slices.Clone(c.nodes) }

// Start starts every node that does not run.
func (c *Cluster) Start(ctx context.Context) error {
	for _, n := range c.nodes {
		if n.Running() {
			continue
		}
		if err := n.Start(ctx); err != nil {
			return err
		}
	}
	return nil
}

// Healthy returns nil if each running node has a session with a fresh heartbeat and sees all other running nodes by
// gossip, and one of them is the sweeper. It ignores the sessions of nodes that have ended.
func (c *Cluster) Healthy(nodes []nodestore.NodeInfo) error {
	newest := map[string]nodestore.NodeInfo{}
	for _, n := range nodes {
		if old, ok := newest[n.Name]; !ok || n.Since.After(old.Since) {
			newest[n.Name] = n
		}
	}
	var running []string
	for _, n := range c.nodes {
		if n.Running() {
			running = append(running, n.Name())
		}
	}
	sweeps := len(running) == 0
	for _, name := range running {
		n, ok := newest[name]
		switch {
		case !ok:
			return fmt.Errorf("%s is not registered", name)
		case n.HeartbeatAge > 4*cmp.Or(c.spec.Settings.Heartbeat, 500*time.Millisecond):
			return fmt.Errorf("%s has sent no heartbeat for %v", name, n.HeartbeatAge.Round(time.Millisecond))
		}
		for _, other := range running {
			if !slices.Contains(n.Members, other) {
				return fmt.Errorf("%s does not see %s by gossip", name, other)
			}
		}
		sweeps = sweeps || n.Sweeper
	}
	if !sweeps {
		return errors.New("no node is the sweeper")
	}
	return nil
}

// WaitHealthy waits until the cluster is healthy. The error says what was wrong last.
func (c *Cluster) WaitHealthy(ctx context.Context, space *queue.Client) error {
	for {
		nodes, err := nodestore.Of(space).Nodes(ctx)
		if err == nil {
			err = c.Healthy(nodes)
		}
		if err == nil {
			return nil
		}
		if history.Sleep(ctx, 25*time.Millisecond) != nil {
			return fmt.Errorf("the cluster is not healthy: %w (%w)", err, context.Cause(ctx))
		}
	}
}

// killAfter is how long past its drain time-out a node may take to end.
const killAfter = 5 * time.Second

// End asks all nodes to end and waits for them. It kills those that have not ended some
// seconds after the drain time-out, or when ctx ends, and returns an error for each.
func (c *Cluster) End(ctx context.Context) error {
	limit, cancel := context.WithTimeout(ctx, cmp.Or(c.spec.Settings.Drain, 25*time.Second)+killAfter)
	defer cancel()
	for _, n := range c.nodes {
		n.Resume()
		n.Term()
	}
	var problems []error
	for _, n := range c.nodes {
		select {
		case <-n.Ended():
		case <-limit.Done():
			if n.Running() {
				n.Kill()
				problems = append(problems, fmt.Errorf("%s did not end when asked to, and was killed", n.Name()))
			}
		}
	}
	return errors.Join(problems...)
}

// Close kills all nodes and removes the network.
func (c *Cluster) Close() error {
	for _, n := range c.nodes {
		n.Close()
	}
	if c.network == nil {
		return nil
	}
	return c.network.close()
}

// Node is one node of the cluster: a fixed name, and the process that currently runs under that name.
type Node struct {
	*process.Service
	cluster *Cluster
	number  int
	api     string // "HOST:PORT" of its HTTP API, or ""
}

func newNode(c *Cluster, number int) *Node {
	n := &Node{cluster: c, number: number}
	n.Service = process.NewService("n"+strconv.Itoa(number+1), c.spec.Group, n.command, func(err error) {
		if err == nil {
			err = errors.New(n.Name() + " ended by itself: exit status 0")
		}
		if c.spec.Lost != nil {
			c.spec.Lost(n.Name(), err)
		}
	})
	return n
}

func (n *Node) command() process.Command {
	s := &n.cluster.spec
	c := process.Command{Program: s.Kelpie}
	if n.number < s.OldNodes {
		c.Program = s.OldKelpie
	} else if skew, ok := s.Skew[n.number]; ok {
		c.Program, c.Env = s.Skewed, []string{skewVariable + "=" + skew.String()}
	}
	if n.cluster.allowsJobLoss { // a variable, because a node of the last release would refuse the flag
		c.Env = append(c.Env, "KELPIE_ALLOW_JOB_LOSS=true")
	}
	c.Args = []string{
		"node", "--redis", s.RedisURL(n.number), "--name", n.Name(), "--gossip", n.cluster.network.gossip(n.number),
		"--chaos", n.cluster.dir,
	}
	option := func(flag, value string) {
		if value != "" {
			c.Args = append(c.Args, flag, value)
		}
	}
	length := func(flag string, d time.Duration) {
		if d > 0 {
			option(flag, d.String())
		}
	}
	option("--prefix", s.Prefix)
	if s.Settings.Reloads {
		option("--config", filepath.Join(n.cluster.dir, configFile))
	}
	if s.Settings.PullWorkers == 0 || s.Settings.PullQueue != "" {
		queues := slices.DeleteFunc(slices.Concat(s.Settings.Queues, n.cluster.moreQueues), func(q string) bool { return q == s.Settings.PullQueue })
		option("--workers", strconv.Itoa(max(1, s.Settings.Workers)))
		option("--queues", strings.Join(queues, ","))
	} else {
		option("--workers", "off")
	}
	if n.api != "" {
		c.Args = append(c.Args, "--http", n.api, "--http-tokens", filepath.Join(n.cluster.dir, tokensFile))
	}
	c.Args = append(c.Args, n.cluster.moreArgs...)
	length("--heartbeat", s.Settings.Heartbeat)
	length("--silence", s.Settings.Silence)
	length("--lease", s.Settings.Lease)
	length("--drain-timeout", s.Settings.Drain)
	c.Program, c.Args = n.cluster.network.enter(n.number, c.Program, c.Args)
	return c
}

// Unplug cuts the node from everything, like a network cable that is pulled. It needs
// Spec.Netns.
func (n *Node) Unplug() error { return n.cluster.network.plug(n.number, false) }

// Plug puts the cable back.
func (n *Node) Plug() error { return n.cluster.network.plug(n.number, true) }
