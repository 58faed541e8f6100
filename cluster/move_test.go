package cluster

import (
	"cmp"
	"context"
	"errors"
	"log"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/memberlist"
)

// machine is a host in a virtual network whose addresses can change. The first one leads to Redis.
type machine struct {
	e *virtualNet
	j journal

	mu     sync.Mutex
	ips    []string
	bound  string // the address of the node's sockets
	isBusy bool   // another program has the port
}

// has replaces the addresses. Packets from and to an address that the machine has lost get nowhere.
func (m *machine) has(ips ...string) {
	m.mu.Lock()
	m.ips = ips
	m.mu.Unlock()
	exists := func(ip string) bool { return ip == "10.0.0.1" || ip == "10.0.0.2" || slices.Contains(ips, ip) }
	passes := func(from, to string) bool { return exists(from) && exists(to) }
	m.e.rules(passes, passes)
}

func (m *machine) locked(f func()) {
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// start runs a node at 10.0.0.13 beside two others. bind is its setting: an IP address, or "" for the default.
func (m *machine) start(t *testing.T, bind, advertise string) (node *peer, all []*peer) {
	all = m.e.cluster(2, Fast, nil)
	m.has("10.0.0.13")
	dial := func(ctx context.Context, _, to string) (net.Conn, error) {
		var from string
		m.locked(func() { from = m.bound })
		return m.e.dial(ctx, from, to)
	}
	resolve := func(context.Context) (ip, _ string, err error) {
		m.locked(func() { ip = cmp.Or(append([]string{bind}, m.ips...)...) })
		if ip == "" {
			err = errors.New("no route to Redis")
		}
		return ip, advertise, err
	}
	cfg := Config{Name: "m", Advertise: advertise, Resolve: resolve, Seeds: []string{"10.0.0.1"}, Meta: Meta{Session: "s-m"}, Log: m.j.logger()}
	node = m.e.start("10.0.0.13", cfg, func(c *Cluster) {
		c.dial, c.cfg.Dial = dial, dial
		c.localAddrs = func() (local []netip.Addr, _ error) {
			m.locked(func() {
				for _, ip := range m.ips {
					local = append(local, netip.MustParseAddr(ip))
				}
			})
			return local, nil
		}
		c.listen = m.listen
	})
	return node, append(all, node)
}

func (m *machine) listen(at endpoint, _ *log.Logger) (sockets, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.isBusy {
		return nil, errors.New("address already in use")
	}
	m.bound = at.ip.String() + ":7946"
	p := &port{e: m.e, addr: m.bound, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn), closed: make(chan struct{})}
	m.e.mu.Lock()
	defer m.e.mu.Unlock()
	m.e.hosts[p.addr] = p
	return p, nil
}

// awaitAt waits until all see the node at an address, and can bear witness of its session there.
func awaitAt(t *testing.T, node *peer, all []*peer, addr string) {
	t.Helper()
	within(t, time.Minute, "all see the node at "+addr, func() bool { return node.Addr() == addr && allSee(all, len(all)) })
	within(t, time.Minute, "a witness at "+addr, func() bool { return all[0].Witness(t.Context(), "s-m", addr) == Accepted })
	members := slices.DeleteFunc(all[0].Members(), func(m Member) bool { return m.Meta.Session != "s-m" })
	if last := members[len(members)-1]; last.Addr != addr || last.Node != "m" || all[0].Dead("s-m") {
		t.Errorf("the members with its session: %+v", members)
	}
}

func TestGossipFollowsItsMachine(t *testing.T) {
	t.Parallel()
	const old, next = "10.0.0.13:7946", "10.0.0.23:7946"
	for name, test := range map[string]func(*testing.T, *machine){
		"to a new address": func(t *testing.T, m *machine) {
			node, all := m.start(t, "", "")
			awaitAt(t, node, all, old)
			m.has("10.0.0.23")
			awaitAt(t, node, all, next)
			time.Sleep(2 * time.Minute)
			if said := m.j.warnings(); strings.Count(said, "\n") != 1 || !strings.Contains(said, old) || !strings.Contains(said, next) {
				t.Errorf("want one warning with both addresses: %s", said)
			}
			if h := all[0].Health(); !allSee(all, 3) || h.Lost > 0 || len(h.Warnings) > 0 {
				t.Errorf("another node has %+v", all[0].Health())
			}
		},
		"to another network and back": func(t *testing.T, m *machine) {
			node, all := m.start(t, "", "")
			awaitAt(t, node, all, old)
			m.has("10.0.0.23")
			awaitAt(t, node, all, next)
			m.has("10.0.0.13", "10.0.0.23")
			awaitAt(t, node, all, old)
		},
		"once the port is free": func(t *testing.T, m *machine) {
			node, all := m.start(t, "", "")
			awaitAt(t, node, all, old)
			m.locked(func() { m.isBusy = true })
			m.has("10.0.0.23")
			within(t, time.Minute, "a warning", func() bool { return m.j.lines("already in use") > 0 })
			m.locked(func() { m.isBusy = false })
			awaitAt(t, node, all, next)
		},
		"not while the address is away for seconds": func(t *testing.T, m *machine) {
			node, all := m.start(t, "", "")
			for range 3 {
				awaitAt(t, node, all, old)
				m.has("10.0.0.23")
				time.Sleep(8 * time.Second)
				m.has("10.0.0.13", "10.0.0.23")
				time.Sleep(3 * time.Second)
			}
			m.staysQuiet(t, node)
		},
		"not to a second address": func(t *testing.T, m *machine) {
			node, _ := m.start(t, "", "")
			m.has("10.0.0.23", "10.0.0.13")
			m.staysQuiet(t, node)
		},
		"not behind NAT": func(t *testing.T, m *machine) {
			node, _ := m.start(t, "", "203.0.113.5")
			m.staysQuiet(t, node)
		},
		"not from a configured address": func(t *testing.T, m *machine) {
			node, all := m.start(t, "10.0.0.13", "")
			awaitAt(t, node, all, old)
			m.has("10.0.0.23")
			time.Sleep(50 * time.Second)
			if said := m.j.warnings(); strings.Count(said, "\n") != 1 || !strings.Contains(said, old) || !strings.Contains(said, "the machine has [10.0.0.23]") {
				t.Errorf("want one warning with both addresses: %s", said)
			}
			m.has("10.0.0.13")
			awaitAt(t, node, all, old)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			bubble(t, func(t *testing.T, e *virtualNet) { test(t, &machine{e: e}) })
		})
	}
}

func (m *machine) staysQuiet(t *testing.T, node *peer) {
	t.Helper()
	time.Sleep(time.Minute)
	if node.Name() != node.firstName || node.Health().Warnings[addressLost] > 0 {
		t.Errorf("the node has moved or has complained: %s", m.j.warnings())
	}
}
