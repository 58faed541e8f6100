package cluster

import (
	"context"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

// virtualNet is a network in memory. In a bubble of synctest it runs on the bubble's
// clock, so that an hour of gossip costs seconds. Its rules are changed while
// everything stands.
type virtualNet struct {
	t       *testing.T
	mu      sync.Mutex
	hosts   map[string]*port
	udp     func(from, to string) bool // does a packet get through
	tcp     func(from, to string) bool // do streams get through, there and back
	loss    float64                    // part of the packets lost on all ways
	draw    *rand.Rand
	sent    int // bytes, packets and streams together
	packets int // datagrams
}

const travel = time.Millisecond // of a packet

func newEther(t *testing.T) *virtualNet {
	pass := func(string, string) bool { return true }
	return &virtualNet{t: t, hosts: map[string]*port{}, udp: pass, tcp: pass, draw: rand.New(rand.NewPCG(1, 2))}
}

func (e *virtualNet) rules(udp, tcp func(from, to string) bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.udp, e.tcp = udp, tcp
}

// cut parts the hosts of one side from all others.
func (e *virtualNet) cut(side ...string) {
	inside := map[string]bool{}
	for _, ip := range side {
		inside[ip] = true
	}
	same := func(from, to string) bool { return inside[from] == inside[to] }
	e.rules(same, same)
}

func (e *virtualNet) heal() { e.cut() }

// lose has a part of all packets lost.
func (e *virtualNet) lose(part float64) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.loss = part
}

func hostOf(addr string) string { host, _, _ := net.SplitHostPort(addr); return host }

// start runs a node at ip, port 7946.
func (e *virtualNet) start(ip string, cfg Config, tweaks ...func(*Cluster)) *peer {
	e.t.Helper()
	addr := ip + ":7946"
	dial := func(ctx context.Context, _, to string) (net.Conn, error) { return e.dial(ctx, addr, to) }
	cfg.Bind, cfg.Dial = addr, dial
	c, err := New(cfg)
	if err != nil {
		e.t.Fatal(err)
	}
	c.dial = dial
	c.listen = func(endpoint, *log.Logger) (sockets, error) {
		p := &port{e: e, addr: addr, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), closed: make(chan struct{})}
		e.mu.Lock()
		defer e.mu.Unlock()
		e.hosts[addr] = p
		return p, nil
	}
	for _, tweak := range tweaks {
		tweak(c)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p := &peer{Cluster: c, t: e.t, cancel: cancel, ended: make(chan error, 1)}
	go func() { p.ended <- c.Run(ctx) }()
	<-c.Ready()
	e.t.Cleanup(func() { p.stop() })
	return p
}

// kill closes the sockets, as a death does, and ends what is left of the node:
// its goodbyes go nowhere.
func (e *virtualNet) kill(p *peer) {
	e.mu.Lock()
	host := e.hosts[p.Addr()]
	e.mu.Unlock()
	_ = host.Shutdown()
	p.cancel()
}

// dial opens a stream. Where nothing gets through it ends with ctx; where nobody
// listens it is refused.
func (e *virtualNet) dial(ctx context.Context, from, to string) (net.Conn, error) {
	e.mu.Lock()
	open, host := e.tcp(hostOf(from), hostOf(to)) && e.tcp(hostOf(to), hostOf(from)), e.hosts[to]
	dead := e.hosts[from] == nil
	e.mu.Unlock()
	fail := func(err error) (net.Conn, error) { return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err} }
	if dead {
		return fail(net.ErrClosed)
	}
	if !open {
		<-ctx.Done()
		return fail(ctx.Err())
	}
	if host == nil {
		return fail(syscall.ECONNREFUSED)
	}
	ours, theirs := net.Pipe()
	select {
	case host.streams <- end{theirs, e, hostOf(from) + ":50000"}:
		return end{ours, e, to}, nil
	case <-host.closed:
		return fail(syscall.ECONNREFUSED)
	case <-ctx.Done():
		return fail(ctx.Err())
	}
}

// end is one end of a stream.
type end struct {
	net.Conn
	e     *virtualNet
	other string
}

func (c end) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.MustParseAddrPort(c.other))
}

func (c end) Write(b []byte) (int, error) {
	c.e.count(len(b))
	return c.Conn.Write(b)
}

func (e *virtualNet) count(n int) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.sent += n
}

// port is a node's sockets.
type port struct {
	e       *virtualNet
	addr    string
	packets chan *memberlist.Packet
	streams chan net.Conn
	once    sync.Once
	closed  chan struct{}
}

func (p *port) GetAutoBindPort() int { return DefaultPort }

func (p *port) FinalAdvertiseAddr(ip string, n int) (net.IP, int, error) {
	return net.ParseIP(ip).To4(), n, nil
}

func (p *port) WriteTo(b []byte, addr string) (time.Time, error) {
	return p.WriteToAddress(b, memberlist.Address{Addr: addr})
}

func (p *port) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	e := p.e
	e.mu.Lock()
	e.sent += len(b)
	e.packets++
	to := e.hosts[a.Addr]
	lost := !e.udp(hostOf(p.addr), hostOf(a.Addr)) || e.loss > 0 && e.draw.Float64() < e.loss
	e.mu.Unlock()
	select {
	case <-p.closed:
		return time.Now(), io.ErrClosedPipe
	default:
	}
	if to == nil || lost {
		return time.Now(), nil
	}
	packet := &memberlist.Packet{Buf: append([]byte(nil), b...), From: net.UDPAddrFromAddrPort(netip.MustParseAddrPort(p.addr))}
	time.AfterFunc(travel, func() {
		packet.Timestamp = time.Now()
		select {
		case to.packets <- packet:
		case <-to.closed:
		}
	})
	return time.Now(), nil
}

func (p *port) DialTimeout(addr string, d time.Duration) (net.Conn, error) {
	return p.DialAddressTimeout(memberlist.Address{Addr: addr}, d)
}

func (p *port) DialAddressTimeout(a memberlist.Address, d time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), d)
	defer cancel()
	return p.e.dial(ctx, p.addr, a.Addr)
}

func (p *port) PacketCh() <-chan *memberlist.Packet { return p.packets }
func (p *port) StreamCh() <-chan net.Conn           { return p.streams }

func (p *port) Shutdown() error {
	p.once.Do(func() {
		close(p.closed)
		p.e.mu.Lock()
		defer p.e.mu.Unlock()
		delete(p.e.hosts, p.addr)
	})
	return nil
}

// bytes are those sent so far, by all.
func (e *virtualNet) bytes() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.sent
}

// datagrams counts those sent so far, by all.
func (e *virtualNet) datagrams() int {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.packets
}

// within waits for cond on the bubble's clock and returns how long that took.
func within(t *testing.T, limit time.Duration, what string, cond func() bool) time.Duration {
	t.Helper()
	begun := time.Now()
	for !cond() {
		if time.Since(begun) > limit {
			t.Fatalf("not within %v: %s", limit, what)
		}
		time.Sleep(50 * time.Millisecond) // of the bubble
	}
	return time.Since(begun)
}

// bubble runs f with a network of its own, and gives what memberlist leaves
// behind the time to end.
func bubble(t *testing.T, f func(*testing.T, *virtualNet)) {
	t.Helper()
	testkit.Bubble(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(5 * time.Minute) }) // after the nodes have stopped
		f(t, newEther(t))
	})
}

// cluster starts n nodes of a preset and waits until all see all.
func (e *virtualNet) cluster(n int, preset Preset, j *journal) []*peer {
	e.t.Helper()
	var nodes []*peer
	for i := range n {
		cfg := Config{Name: "n" + string(rune('a'+i)), Preset: preset, Seeds: []string{"10.0.0.1"}, Log: journalNone()}
		cfg.Meta.Session = "s-" + cfg.Name
		if j != nil {
			cfg.Log = j.logger()
		}
		nodes = append(nodes, e.start("10.0.0."+string(rune('1'+i)), cfg))
	}
	// What gossip lost is made up for by an exchange of states, once a minute on a WAN.
	within(e.t, 3*time.Minute, "all see all", func() bool { return allSee(nodes, n) })
	return nodes
}

func allSee(nodes []*peer, n int) bool {
	for _, p := range nodes {
		if p.Health().Members != n {
			return false
		}
	}
	return true
}

func (j *journal) lines(part string) (n int) {
	for line := range strings.Lines(j.String()) {
		if strings.Contains(line, part) {
			n++
		}
	}
	return n
}

// warnings are the lines that people are to see.
func (j *journal) warnings() string {
	var out strings.Builder
	for line := range strings.Lines(j.String()) {
		if strings.Contains(line, `"level":"warn"`) || strings.Contains(line, `"level":"error"`) {
			out.WriteString(line)
		}
	}
	return out.String()
}

// tellTo makes a running node write its warnings to a journal.
func (p *peer) tellTo(j *journal) {
	p.warnings.mu.Lock()
	defer p.warnings.mu.Unlock()
	p.warnings.log = j.logger()
}
