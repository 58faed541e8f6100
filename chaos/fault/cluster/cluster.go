// Package cluster runs the nodes of a chaos run, each as a process of its own, with the
// network between them and their wall clocks.
//
//	New ─▶ Open: network, links.json ─▶ Start: all nodes ─▶ WaitHealthy ─▶ ... ─▶ End: SIGTERM ─▶ Close: the network
//
// A node keeps its name over restarts. Each start is a new process and a new session. All
// processes belong to the process group, so none survives the run.
//
// # Links
//
// Nodes started with --chaos DIR read DIR/links.json, and apply it to what they send to
// each other by gossip and to the connections of the second failure detector (package
// node/internal/faulty). Each ordered pair of nodes has a link of its own, on which packets are
// lost, delayed and repeated. Packets have only addresses, so each node gossips from its
// own address: 127.0.66.1, .2, ... on Linux, one loopback address with fixed ports
// elsewhere. A change takes effect within 20 ms. It does not affect a connection that is
// being opened, or a packet that is on its way.
//
// # Network namespaces
//
// With Spec.Netns each node has its own network namespace on a bridge (Linux, root, the
// program ip). The proxies for Redis listen on Host, this machine's address there. Then
// a node can also be cut off from everything, see Node.Unplug. With Settings.RoundTrip
// each packet between two namespaces is delayed.
//
// # Clocks
//
// A node with a skew runs another build of the same sources, in which time.Now is off by
// KELPIE_CHAOS_SKEW, see Skewed. Its monotonic clock is right.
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
	"github.com/kelpiehq/kelpie/queue"
)

// Spec says which nodes to run, and how.
type Spec struct {
	Group  *process.Group // owns the processes; the caller closes it
	Kelpie string         // path of the program under test
	Dir    string         // of the run: --chaos of each node, and the folder of links.json
	Prefix string         // of the namespace
	// RedisURL returns the address for a node, by its number from 0. It is called at
	// each start of a process.
	RedisURL func(node int) string

	// Settings must have Nodes and Workers. For zero values kelpie node uses its
	// defaults.
	Settings history.Settings
	Seed     uint64 // of what the links draw

	Netns bool // a network namespace for each node

	Skew   map[int]time.Duration // how far a node's wall clock is off, by its number from 0
	Skewed string                // the program for those, made by Skewed

	OldNodes  int    // so many nodes, the first ones, run OldKelpie; their clocks are right
	OldKelpie string // the program of another release

	// Lost, if set, is called on another goroutine when a process ended that was neither
	// killed nor asked to end, or that panicked after it was asked.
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
	token   string // of pull workers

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

// Open makes the network and the file of the links. The caller must call Close, also
// after an error.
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

// namespaceAPIPort is for a node with its own network namespace. A port that is free outside may be
// taken there by an outgoing connection, so this one is below their range.
const namespaceAPIPort = "8080"

// openAPI makes a token and gives each node an HTTP address, if the run has pull workers, followers or agents.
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

// API returns the token of pull workers, and "NAME=URL" for each node.
func (c *Cluster) API() (token string, nodes []string) {
	for _, n := range c.nodes {
		nodes = append(nodes, n.Name()+"=http://"+n.api)
	}
	return c.token, nodes
}

// Host is the address for servers that the nodes must reach: the loopback address, or
// this machine's on the bridge.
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

// Healthy returns nil if each running node has a session with a fresh heartbeat and sees
// all others by gossip, and one of them is sweeper. It ignores sessions of nodes that
// ended.
func (c *Cluster) Healthy(nodes []queue.NodeInfo) error {
	newest := map[string]queue.NodeInfo{}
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
		nodes, err := space.Nodes(ctx)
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

// Node is one node of the cluster: a name, and the process that has it now.
type Node struct {
	*process.Service
	cluster *Cluster
	number  int
	api     string // "HOST:PORT" for pull workers, or ""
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
