package webhook

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/weburl"
)

// The URL of a webhook often comes from a customer, so the node must protect itself from it in two ways.
//
// The URL could point into the node's own network, for example at Redis or at a cloud's metadata service. That
// attack is called server-side request forgery (SSRF). The type guard prevents it by connecting only to addresses
// that are public or explicitly allowed.
//
// The receiver could also answer so slowly that its deliveries occupy all of the node's workers. The type hosts
// prevents that by limiting the concurrent deliveries to each host.

// special lists the networks that are not public, from the IANA registries and the conventions of cloud providers.
// The field "is" describes a network in error messages. In IPv6 only 2000::/3 is public, except for the parts of it
// that are listed here.
var special = []struct {
	net netip.Prefix
	is  string
}{
	{netip.MustParsePrefix("0.0.0.0/8"), "unspecified"},
	{netip.MustParsePrefix("10.0.0.0/8"), "private"},
	{netip.MustParsePrefix("100.64.0.0/10"), "carrier-grade NAT"},
	{netip.MustParsePrefix("127.0.0.0/8"), "loopback"},
	{netip.MustParsePrefix("168.63.129.16/32"), "a cloud's metadata service"}, // Azure, the only one on a public address
	{netip.MustParsePrefix("169.254.0.0/16"), "link-local"},
	{netip.MustParsePrefix("172.16.0.0/12"), "private"},
	{netip.MustParsePrefix("192.0.0.0/24"), "special-purpose"},
	{netip.MustParsePrefix("192.0.2.0/24"), "for documentation"},
	{netip.MustParsePrefix("192.88.99.0/24"), "a 6to4 relay"},
	{netip.MustParsePrefix("192.168.0.0/16"), "private"},
	{netip.MustParsePrefix("198.18.0.0/15"), "for benchmarks"},
	{netip.MustParsePrefix("198.51.100.0/24"), "for documentation"},
	{netip.MustParsePrefix("203.0.113.0/24"), "for documentation"},
	{netip.MustParsePrefix("224.0.0.0/4"), "multicast"},
	{netip.MustParsePrefix("240.0.0.0/4"), "reserved"},
	{netip.MustParsePrefix("::/128"), "unspecified"},
	{netip.MustParsePrefix("::1/128"), "loopback"},
	{netip.MustParsePrefix("64:ff9b:1::/48"), "NAT64"},
	{netip.MustParsePrefix("2001::/32"), "Teredo"},
	{netip.MustParsePrefix("2001::/23"), "special-purpose"},
	{netip.MustParsePrefix("2001:db8::/32"), "for documentation"},
	{netip.MustParsePrefix("2002::/16"), "6to4"},
	{netip.MustParsePrefix("3fff::/20"), "for documentation"},
	{netip.MustParsePrefix("fc00::/7"), "private"},
	{netip.MustParsePrefix("fe80::/10"), "link-local"},
	{netip.MustParsePrefix("ff00::/8"), "multicast"},
}

var (
	publicIPv6 = netip.MustParsePrefix("2000::/3")
	nat64      = netip.MustParsePrefix("64:ff9b::/96")
)

// guard dials only addresses that are public or allowed.
type guard struct {
	allow  []netip.Prefix
	dialer net.Dialer
	// connect is the dialer's DialContext. Tests replace it, so that a broken guard reaches no host.
	connect func(d *net.Dialer, ctx context.Context, network, address string) (net.Conn, error)
}

// forbiddenError means that the guard refused every address of a host.
type forbiddenError struct {
	host string
	addr netip.Addr // the first address that was refused
	is   string
}

func (e *forbiddenError) Error() string {
	if e.host == e.addr.String() {
		return fmt.Sprintf("address %s is %s and its network is not allowed", e.addr, e.is)
	}
	return fmt.Sprintf("host %q has the address %s, which is %s, and its network is not allowed", weburl.Clip(e.host, 100), e.addr, e.is)
}

// judge returns why addr is forbidden, such as "loopback", or "" if it is allowed. A machine with only IPv6 reaches
// IPv4 hosts through NAT64 addresses, which end in the four bytes of the IPv4 address. For such an address, judge
// checks that IPv4 address.
func (g *guard) judge(addr netip.Addr) string {
	whole := addr.Unmap().WithZone("")
	addr = whole
	if nat64.Contains(whole) {
		bytes := whole.As16()
		addr = netip.AddrFrom4([4]byte(bytes[12:]))
	}
	for _, net := range g.allow {
		if net.Contains(addr) || net.Contains(whole) && net.Bits() > nat64.Bits() {
			return ""
		}
	}
	for _, s := range special {
		if s.net.Contains(addr) {
			return s.is
		}
	}
	if addr.Is6() && !publicIPv6.Contains(addr) {
		return "not a public one"
	}
	return ""
}

// dial is the DialContext of the http.Transport. It checks each address in the dialer's ControlContext, which sees
// the address that the socket really connects to. So an attacker gains nothing by changing the DNS answer between a
// check and the connect.
func (g *guard) dial(ctx context.Context, network, hostport string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		return nil, err
	}
	if strings.EqualFold(host, "localhost.") { // some resolvers do not know this spelling
		hostport = strings.Replace(hostport, host, "localhost", 1)
	}
	// Check an IP address at once, because this machine may be unable to open a socket for it.
	if addr, err := netip.ParseAddr(host); err == nil {
		if is := g.judge(addr); is != "" {
			return nil, &forbiddenError{host: host, addr: addr, is: is}
		}
	}
	var mu sync.Mutex // a dial over both IPv4 and IPv6 calls ControlContext from two goroutines
	var first *forbiddenError
	passed := 0
	dialer := g.dialer
	dialer.ControlContext = func(_ context.Context, _, address string, _ syscall.RawConn) error {
		at, err := netip.ParseAddrPort(address)
		if err != nil {
			return fmt.Errorf("address %q cannot be judged: %w", address, err)
		}
		is := g.judge(at.Addr())
		mu.Lock()
		defer mu.Unlock()
		if is == "" {
			passed++
			return nil
		}
		refusal := &forbiddenError{host: host, addr: at.Addr(), is: is}
		if first == nil {
			first = refusal
		}
		return refusal
	}
	conn, err := g.connect(&dialer, ctx, network, hostport)
	if err == nil {
		return conn, nil
	}
	mu.Lock()
	defer mu.Unlock()
	var refused *forbiddenError
	switch {
	case first != nil && passed == 0:
		return nil, first
	// An allowed address was tried too and may answer next time, so the job must be retried.
	case errors.As(err, &refused):
		return nil, fmt.Errorf("%s does not answer at the addresses that are allowed", weburl.Clip(hostport, 100))
	}
	return nil, err
}

// Limits for hosts that are busy or slow.
const (
	shortestWait = time.Second
	longestWait  = 30 * time.Second
	forgetAfter  = 10 * time.Minute // a slow host without a delivery for this long may get its full limit back
)

// result classifies a delivery for the concurrency limit of its host.
type result int

const (
	inconclusive result = iota // the connection was refused or reset, or the node ended the delivery
	answered                   // the receiver answered, with any status
	timedOut
)

// hosts limits the concurrent deliveries to each host, and lowers the limit after timeouts. Suppose that a host has
// the default limit of 64, and 64 deliveries to it hang. The first timeout lowers the limit to 32, the second to
// 16, and so on down to 1. Each answer raises the limit by one again. No state is kept for a host that is idle and
// has its full limit.
type hosts struct {
	max int // the limit of a host without timeouts

	mu      sync.Mutex // guards what follows
	known   map[string]*host
	sweepAt int // size of known at which unused hosts are dropped
}

type host struct {
	limit     int // 1 to max
	running   int
	postponed int // deliveries postponed since the last one ended
	used      time.Time
}

func newHosts(max int) *hosts { return &hosts{max: max, known: map[string]*host{}, sweepAt: 1000} }

// enter takes a slot for one delivery to the host, which the caller must release with leave. If the host is at its
// limit, ok is false, and the job should be postponed by wait.
func (hs *hosts) enter(name string, now time.Time) (wait time.Duration, ok bool) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h := hs.known[name]
	if h == nil {
		hs.sweep(now)
		h = &host{limit: hs.max}
		hs.known[name] = h
	}
	if h.running >= h.limit {
		h.postponed++
		return postponeDelay(h.postponed, h.limit), false
	}
	h.running++
	h.used = now
	return 0, true
}

// leave releases a slot and adjusts the limit.
func (hs *hosts) leave(name string, r result, now time.Time) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	h := hs.known[name]
	switch r {
	case timedOut:
		h.limit = max(min(h.limit, h.running)/2, 1)
	case answered:
		h.limit = min(h.limit+1, hs.max)
	}
	h.running--
	h.postponed = 0
	h.used = now
	if h.running == 0 && h.limit == hs.max {
		delete(hs.known, name)
	}
}

// sweep forgets the hosts that have a lowered limit and have been unused for forgetAfter. It does so only when the
// map has grown to sweepAt entries.
func (hs *hosts) sweep(now time.Time) {
	if len(hs.known) < hs.sweepAt {
		return
	}
	maps.DeleteFunc(hs.known, func(_ string, h *host) bool { return h.running == 0 && now.Sub(h.used) > forgetAfter })
	hs.sweepAt = 2*len(hs.known) + 1000
}

// postponeDelay returns how long a delivery waits because its host is at its limit: at most 1 s at first, and at
// most 30 s with a large backlog. The delay grows so that the node does not keep claiming jobs only to postpone
// them again. Half of the delay is random.
func postponeDelay(backlog, limit int) time.Duration {
	wait := min(shortestWait*time.Duration(1+backlog/limit), longestWait)
	return wait/2 + rand.N(wait/2+1)
}
