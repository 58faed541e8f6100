package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/chaos/internal/wire"
	"github.com/kelpiehq/kelpie/chaos/process"
)

// A proxy can break a node's connection to Redis, but it cannot imitate a pulled network cable, after which all
// packets vanish without any error. For that, each node gets its own Linux network namespace with a virtual cable
// that a fault can take down. The namespaces are created with the program ip, which needs root. Their removal is
// registered with the run's process group, so that they are removed even if the run itself is killed.

// namespaces is a bridge with one network namespace for each node:
//
//	kb<id>, .1 ══ host ── br0 ── cable<n> ══ eth0, .<n+1>
//	this machine  namespace       ...        namespace
//	              kelpie-<id>-0              kelpie-<id>-<n>
//
// The bridge has a namespace of its own, because this machine's firewall could block
// packets between the nodes, as Docker's does.
//
// In a run with a delayed network, kb<id> and each eth0 are TUN devices instead, and a program that delays each
// packet (package wire) replaces the bridge.
type namespaces struct {
	group    *process.Group
	nodes    int
	id       string
	ip       string       // the path of the program ip
	net      netip.Prefix // the /24 that contains all addresses
	cleanups []func() error

	roundTrip time.Duration
}

func newNamespaces(s Spec) network {
	return &namespaces{group: s.Group, nodes: s.Settings.Nodes, id: fmt.Sprintf("%06x", rand.IntN(1<<24)), roundTrip: s.Settings.RoundTrip}
}

// hostLink is this machine's end of its cable to the bridge.
func (n *namespaces) hostLink() string { return "kb" + n.id }

// hub is the namespace of the bridge.
func (n *namespaces) hub() string { return n.space(-1) }

func (n *namespaces) cable(node int) string { return fmt.Sprintf("cable%d", node+1) }
func (n *namespaces) space(node int) string { return fmt.Sprintf("kelpie-%s-%d", n.id, node+1) }

// at is the address with that number in the network.
func (n *namespaces) at(number int) string {
	a := n.net.Addr().As4()
	a[3] = byte(number)
	return netip.AddrFrom4(a).String()
}

func (n *namespaces) host() string           { return n.at(1) }
func (n *namespaces) peer(node int) string   { return n.at(node + 2) }
func (n *namespaces) gossip(node int) string { return net.JoinHostPort(n.peer(node), "7946") }

// enter returns a command line that runs the program inside the node's namespace. The program keeps the command's
// process id, so signals reach it.
func (n *namespaces) enter(node int, program string, args []string) (string, []string) {
	return n.ip, append([]string{"netns", "exec", n.space(node), program}, args...)
}

// open creates all namespaces. It registers the removal of each namespace before it creates it, so that no failure
// can leave one behind.
func (n *namespaces) open(ctx context.Context) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("network namespaces need root")
	}
	if n.ip, err = exec.LookPath("ip"); err != nil {
		return errors.New("network namespaces need the program ip (package iproute2)")
	}
	if n.net, err = freeNetwork(); err != nil {
		return err
	}
	if err := n.cleanup("link", n.hostLink()); err != nil {
		return err
	}
	if n.roundTrip > 0 {
		return n.openWire(ctx)
	}
	return n.openBridge(ctx)
}

func (n *namespaces) openBridge(ctx context.Context) error {
	hub, hostLink := n.hub(), n.hostLink()
	if err := n.cleanup("netns", hub); err != nil {
		return err
	}
	err := n.runAll(ctx, [][]string{
		{"netns", "add", hub},
		{"-n", hub, "link", "add", "br0", "type", "bridge"},
		{"-n", hub, "link", "set", "br0", "up"},
		{"link", "add", hostLink, "type", "veth", "peer", "name", "host", "netns", hub},
		{"addr", "add", n.host() + "/24", "dev", hostLink},
		{"link", "set", hostLink, "up"},
		{"-n", hub, "link", "set", "host", "master", "br0", "up"},
	})
	if err != nil {
		return err
	}
	for node := range n.nodes {
		if err := n.add(ctx, node); err != nil {
			return err
		}
	}
	return nil
}

// add makes the namespace of a node and its cable to the bridge.
func (n *namespaces) add(ctx context.Context, node int) error {
	space, hub, cable := n.space(node), n.hub(), n.cable(node)
	if err := n.cleanup("netns", space); err != nil {
		return err
	}
	return n.runAll(ctx, [][]string{
		{"netns", "add", space},
		{"-n", hub, "link", "add", cable, "type", "veth", "peer", "name", "eth0", "netns", space},
		{"-n", hub, "link", "set", cable, "master", "br0", "up"},
		{"-n", space, "addr", "add", n.peer(node) + "/24", "dev", "eth0"},
		{"-n", space, "link", "set", "eth0", "up"},
		{"-n", space, "link", "set", "lo", "up"},
	})
}

// openWire makes the namespaces of the nodes, and the wire between them and this machine.
func (n *namespaces) openWire(ctx context.Context) error {
	commands := tunCommands(nil, n.hostLink(), n.host())
	ends := []wire.End{{Namespace: "/proc/self/ns/net", Device: n.hostLink()}}
	for node := range n.nodes {
		space := n.space(node)
		if err := n.cleanup("netns", space); err != nil {
			return err
		}
		commands = append(commands, []string{"netns", "add", space}, []string{"-n", space, "link", "set", "lo", "up"})
		commands = append(commands, tunCommands([]string{"-n", space}, "eth0", n.peer(node))...)
		ends = append(ends, wire.End{Namespace: "/var/run/netns/" + space, Device: "eth0"})
	}
	if err := n.runAll(ctx, commands); err != nil {
		return err
	}
	child, err := wire.Start(ctx, n.group, n.roundTrip, ends)
	if err != nil {
		return err
	}
	n.cleanups = append(n.cleanups, func() error { child.Kill(); return nil })
	return nil
}

// tunCommands returns the arguments of ip that create a TUN device. The device allows large packets, so that the
// wire needs little CPU.
func tunCommands(options []string, device, address string) [][]string {
	return [][]string{
		slices.Concat(options, []string{"tuntap", "add", "dev", device, "mode", "tun"}),
		slices.Concat(options, []string{"addr", "add", address + "/24", "dev", device}),
		slices.Concat(options, []string{"link", "set", device, "mtu", "65000", "txqueuelen", "10000", "up"}),
	}
}

// removeScript removes, with the program $1, the object of kind $2 and name $3. It
// succeeds if that does not exist.
const removeScript = `"$1" "$2" del "$3" 2>/dev/null; ` +
	`case $2 in netns) ! "$1" netns list | grep -qw -- "$3" ;; *) ! "$1" link show dev "$3" >/dev/null 2>&1 ;; esac`

// cleanup registers the removal of a link or a namespace with the process group, which runs it at the end at the
// latest.
func (n *namespaces) cleanup(kind, name string) error {
	keep, err := n.group.AddCleanup("/bin/sh", "-c", removeScript, "kelpie-netns", n.ip, kind, name)
	if err == nil {
		n.cleanups = append(n.cleanups, keep)
	}
	return err
}

// plug connects or disconnects a node, by setting the bridge's end of its cable up or down. Without a bridge, it
// sets the node's end.
func (n *namespaces) plug(node int, in bool) error {
	state := "down"
	if in {
		state = "up"
	}
	if n.roundTrip > 0 {
		return n.runAll(context.Background(), [][]string{{"-n", n.space(node), "link", "set", "eth0", state}})
	}
	return n.runAll(context.Background(), [][]string{{"-n", n.hub(), "link", "set", n.cable(node), state}})
}

// close removes everything that open has created, in reverse order.
func (n *namespaces) close() error {
	var faults []error
	for _, cleanup := range slices.Backward(n.cleanups) {
		faults = append(faults, cleanup())
	}
	n.cleanups = nil
	return errors.Join(faults...)
}

// runAll runs ip with each list of arguments, and stops at the first error.
func (n *namespaces) runAll(ctx context.Context, commands [][]string) error {
	for _, args := range commands {
		if out, err := exec.CommandContext(ctx, n.ip, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("network namespaces cannot be made here: ip %s: %w: %s", args, err, bytes.TrimSpace(out))
		}
	}
	return nil
}

// freeNetwork draws a /24 in 10.0.0.0/8 in which this machine has no address.
func freeNetwork() (netip.Prefix, error) {
	addrs, err := net.InterfaceAddrs()
	if err != nil {
		return netip.Prefix{}, err
	}
	for range 100 {
		p := netip.PrefixFrom(netip.AddrFrom4([4]byte{10, byte(rand.IntN(256)), byte(rand.IntN(256)), 0}), 24)
		if !taken(p, addrs) {
			return p, nil
		}
	}
	return netip.Prefix{}, errors.New("no network in 10.0.0.0/8 is free for the nodes")
}

func taken(p netip.Prefix, addrs []net.Addr) bool {
	return slices.ContainsFunc(addrs, func(a net.Addr) bool {
		other, err := netip.ParsePrefix(a.String())
		return err == nil && p.Overlaps(other.Masked())
	})
}
