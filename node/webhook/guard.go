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

// special lists the networks that are not public, from the IANA registries and the
// conventions of cloud providers. In IPv6 only 2000::/3 is public, except for the
// parts of it that are listed here.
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

// forbiddenError says that every address of a host was refused.
type forbiddenError struct {
	host string
	addr netip.Addr // the first of them
	is   string
}

func (e *forbiddenError) Error() string {
	if e.host == e.addr.String() {
		return fmt.Sprintf("address %s is %s and its network is not allowed", e.addr, e.is)
	}
	return fmt.Sprintf("host %q has the address %s, which is %s, and its network is not allowed", weburl.Clip(e.host, 100), e.addr, e.is)
}

// judge returns why addr is forbidden, or "" if it is allowed. For a NAT64 address it
// checks the IPv4 address in the last four bytes, which IPv6-only hosts reach that way.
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

// dial is http.Transport's DialContext. It checks in ControlContext, which sees the
// address that the socket connects to, so no second DNS lookup can change it.
func (g *guard) dial(ctx context.Context, network, hostport string) (net.Conn, error) {
	host, _, err := net.SplitHostPort(hostport)
	if err != nil {
		return nil, err
	}
	if strings.EqualFold(host, "localhost.") { // some resolvers do not know this spelling
		hostport = strings.Replace(hostport, host, "localhost", 1)
	}
	if addr, err := netip.ParseAddr(host); err == nil { // also where this machine could not even open a socket for it
		if is := g.judge(addr); is != "" {
			return nil, &forbiddenError{host: host, addr: addr, is: is}
		}
	}
	var mu sync.Mutex // a dual-stack dial asks from two goroutines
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
	case errors.As(err, &refused): // but another address was tried too, and may answer next time
		return nil, fmt.Errorf("%s does not answer at the addresses that are allowed", weburl.Clip(hostport, 100))
	}
	return nil, err
}

// Limits for hosts that are busy or slow.
const (
	shortestWait = time.Second
	longestWait  = 30 * time.Second
	forgetAfter  = 10 * time.Minute // without a delivery a slow host starts anew
)

// result classifies a delivery for the concurrency limit of its host.
type result int

const (
	inconclusive result = iota // refused, reset, or cut short by ourselves
	answered                   // with whatever status
	timedOut
)

// hosts limits concurrent deliveries per host, and lowers the limit after time-outs.
// It keeps no state for hosts that are idle and healthy.
type hosts struct {
	max int // limit of a healthy host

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

// enter takes a slot at the host, or returns how long to wait. leave releases the slot.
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

// sweep drops hosts that were slow once and are not used any more.
func (hs *hosts) sweep(now time.Time) {
	if len(hs.known) < hs.sweepAt {
		return
	}
	maps.DeleteFunc(hs.known, func(_ string, h *host) bool { return h.running == 0 && now.Sub(h.used) > forgetAfter })
	hs.sweepAt = 2*len(hs.known) + 1000
}

// postponeDelay grows with the number of postponed deliveries, so that a backlog for
// one host costs the node few claims. Half of the delay is jitter.
func postponeDelay(backlog, limit int) time.Duration {
	wait := min(shortestWait*time.Duration(1+backlog/limit), longestWait)
	return wait/2 + rand.N(wait/2+1)
}
