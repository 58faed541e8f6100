package gossipconf

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/internal/basics/cmdnode"
	"github.com/kelpiehq/kelpie/internal/store/redisurl"
)

// Gossip needs an address on which the other nodes can reach this node, and most users configure none. The node
// then uses its local address on the route to Redis, because all machines of a cluster reach that network. This
// file makes that choice, and also resolves configured addresses, whose host may be an IP address, the name of an
// interface, or a host name.

// addressTimeout bounds the choice of an address, so that a start does not wait for DNS for
// long.
const addressTimeout = 5 * time.Second

// Route contains the settings from which a node chooses its gossip address.
type Route struct {
	Gossip, Advertise string   // as configured
	Join              []string // addresses of other nodes
	Redis             string   // the URL of Redis
}

// ErrAddress says that Route.Gossip is malformed, so that no later start could succeed.
var ErrAddress = errors.New("must be HOST:PORT or off")

// Resolve returns the address to listen on, and the address to advertise if one is configured. others lists
// addresses of further nodes, in addition to Join.
func (c Route) Resolve(ctx context.Context, others []string) (bind, advertise string, err error) {
	ctx, cancel := context.WithTimeout(ctx, addressTimeout)
	defer cancel()
	if bind, err = c.bindAddress(ctx, others); err != nil {
		return "", "", err
	}
	if c.Advertise == "" {
		return bind, "", nil
	}
	host, port, err := net.SplitHostPort(c.Advertise)
	if err != nil {
		host, port = c.Advertise, "" // Config.Check of the node has validated it
	}
	if host, err = hostAddress(ctx, host); err != nil {
		return "", "", fmt.Errorf("gossip advertise %q: %w", c.Advertise, err)
	}
	if port != "" {
		host = net.JoinHostPort(host, port)
	}
	return bind, host, nil
}

// Resolver returns the function that chooses the addresses of a node. It is called at the start, and again if the
// machine loses those addresses. known lists the addresses of the other nodes, which matter only if Redis is on
// this machine.
func Resolver(
	known func(context.Context) ([]string, error),
	resolve func(ctx context.Context, others ...string) (bind, advertise string, err error),
) func(context.Context) (bind, advertise string, err error) {
	return func(ctx context.Context) (string, string, error) {
		limited, cancel := context.WithTimeout(ctx, addressTimeout) // Redis may be out of reach, and must not use up the time
		defer cancel()
		others, _ := known(limited)
		return resolve(ctx, others...)
	}
}

// bindAddress returns the address to listen on: the configured address, or else the result of ownAddress.
func (c Route) bindAddress(ctx context.Context, others []string) (string, error) {
	if c.Gossip == "" {
		return c.ownAddress(ctx, others)
	}
	host, port, err := net.SplitHostPort(c.Gossip)
	if err != nil {
		return "", fmt.Errorf("gossip %q: %w", c.Gossip, ErrAddress)
	}
	if host == "" {
		host = c.wildcard(ctx)
	}
	if host, err = hostAddress(ctx, host); err != nil {
		return "", fmt.Errorf("gossip %q: %w", c.Gossip, err)
	}
	return net.JoinHostPort(host, port), nil
}

// ownAddress returns the local address of the route to Redis. If Redis is on this machine and
// other nodes are not, it uses the route to those nodes.
func (c Route) ownAddress(ctx context.Context, others []string) (string, error) {
	network, addr := c.redisAddress()
	ip, err := cluster.LocalAddr(ctx, network, addr)
	if err != nil {
		return "", fmt.Errorf("gossip: no own address found towards Redis at %s: %w; %s", addr, err,
			cmdnode.Advice(ctx, "set --gossip to HOST:PORT, or to off to do without"))
	}
	if !loopback(ip) {
		return ip, nil
	}
	for _, j := range slices.Concat(c.Join, others) {
		if other, err := cluster.LocalAddr(ctx, "tcp", withPort(j)); err == nil && !loopback(other) {
			return other, nil
		}
	}
	return ip, nil
}

// wildcard returns the wildcard address of the IP family that reaches Redis.
func (c Route) wildcard(ctx context.Context) string {
	network, addr := c.redisAddress()
	if ip, err := cluster.LocalAddr(ctx, network, addr); err == nil && netip.MustParseAddr(ip).Is6() {
		return "::"
	}
	return "0.0.0.0"
}

// redisAddress returns the address of Redis, or of the first Sentinel.
func (c Route) redisAddress() (network, addr string) {
	network, addrs, err := redisurl.Endpoints(c.Redis)
	if err != nil || len(addrs) == 0 {
		return "", ""
	}
	return network, addrs[0]
}

// hostAddress turns an address, an interface or a host name into an address.
func hostAddress(ctx context.Context, host string) (string, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return ip.String(), nil
	}
	if _, err := net.InterfaceByName(host); err == nil {
		return cluster.InterfaceAddr(host)
	}
	ips, err := net.DefaultResolver.LookupHost(ctx, host)
	if err != nil || len(ips) == 0 {
		return "", fmt.Errorf("%s is no address, no interface of this machine (it has %s), and does not resolve", host, cluster.Interfaces())
	}
	return ips[0], nil
}

func loopback(ip string) bool { return net.ParseIP(ip).IsLoopback() }

func withPort(host string) string {
	if _, _, err := net.SplitHostPort(host); err == nil {
		return host
	}
	return net.JoinHostPort(host, fmt.Sprint(cluster.DefaultPort))
}
