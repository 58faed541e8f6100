package cluster

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/memberlist"
)

// This file lets a node follow its machine to a new IP address, as after a change by DHCP.
//
// memberlist cannot change the address of a member. So the node leaves, and joins again as a new member with the
// same metadata. No supervisor has to restart it, so this also works inside an application.

const (
	addressCheck = 2 * time.Second // between two looks at the addresses of the machine

	// addressGrace is how long an address must be missing before the node moves. A link that goes down, or a
	// DHCP client that starts again, can take the address away for some seconds.
	addressGrace = 10 * time.Second

	resolveLimit = 15 * time.Second
)

// identity is the name and the advertised address under which the others know this node.
type identity struct {
	name, addr string
	uses       []netip.Addr // the bound and the advertised IP address
}

// place is a pair of addresses at which gossip can run: the address to bind, and the address to advertise.
type place struct{ bind, advertise endpoint }

// addressWatch is what Run remembers of the addresses of the machine.
type addressWatch struct {
	// wasLocal has the addresses of gossip that the machine has had. Only these can be lost: the machine never has
	// an address that it advertises behind NAT.
	wasLocal map[netip.Addr]bool

	// left is the lost address from which the node has moved. If the machine gets that address back, the node
	// may return, because it may have moved to another network only while its own link was down.
	left netip.Addr

	moves int
}

// machineAddrs returns the addresses of all interfaces, also of those that are down.
func machineAddrs() (all []netip.Addr, _ error) {
	addrs, err := net.InterfaceAddrs()
	for _, a := range addrs {
		if p, err := netip.ParsePrefix(a.String()); err == nil {
			all = append(all, p.Addr().Unmap())
		}
	}
	return all, err
}

// lost returns the first of the used addresses that the machine had earlier and that is not in local, or the
// zero value.
func (w *addressWatch) lost(used, local []netip.Addr) (lost netip.Addr) {
	for _, ip := range slices.Backward(used) {
		if slices.Contains(local, ip) {
			w.wasLocal[ip] = true
		} else if w.wasLocal[ip] {
			lost = ip
		}
	}
	return lost
}

// awaitMove returns when gossip should move to another place, or with false when ctx ends.
func (c *Cluster) awaitMove(ctx context.Context, w *addressWatch) (place, bool) {
	used := c.self.Load().uses
	if !slices.ContainsFunc(used, netip.Addr.IsGlobalUnicast) { // a loopback address never goes away
		<-ctx.Done()
		return place{}, false
	}
	var lostSince time.Time
	for ok := true; ok; ok = pauseFor(ctx, addressCheck) {
		local, err := c.localAddrs()
		if err != nil { // a sandbox may forbid the call
			continue
		}
		lost := w.lost(used, local)
		c.warnings.hasNoAddress.Store(lost.IsValid())
		if !lost.IsValid() {
			lostSince = time.Time{}
		} else if lostSince.IsZero() {
			lostSince = time.Now()
		}
		mustMove := lost.IsValid() && time.Since(lostSince) >= addressGrace
		mayReturn := slices.Contains(local, w.left)
		if !mustMove && !mayReturn {
			continue
		}
		next, uses, err := c.nextPlace(ctx, w, local)
		switch {
		case err == nil && slices.Contains(uses, w.left):
			w.left = netip.Addr{}
			return next, true
		case err == nil && mustMove:
			w.left = lost
			return next, true
		case mustMove:
			c.warnings.report(addressLost, fmt.Sprintf("%v; the machine has %v", err, onNetworks(local)))
		}
	}
	return place{}, false
}

// nextPlace chooses the addresses as a new start would. It returns an error if other machines could not reach
// the node there.
func (c *Cluster) nextPlace(ctx context.Context, w *addressWatch, local []netip.Addr) (_ place, uses []netip.Addr, err error) {
	ctx, cancel := context.WithTimeout(ctx, resolveLimit)
	defer cancel()
	cfg := c.cfg.Config
	if cfg.Resolve != nil {
		if cfg.Bind, cfg.Advertise, err = cfg.Resolve(ctx); err != nil {
			return place{}, nil, err
		}
	}
	next, err := cfg.check()
	if err != nil {
		return place{}, nil, err
	}
	public, _ := advertised(ctx, next, next.bind)
	uses = []netip.Addr{next.bind.ip, public.ip}
	canBind := next.bind.ip.IsUnspecified() || slices.Contains(local, next.bind.ip)
	switch {
	case !canBind:
		return place{}, nil, fmt.Errorf("its settings lead to %s", next.bind.ip)
	case w.lost(uses, local).IsValid(), public.ip.IsLoopback():
		return place{}, nil, fmt.Errorf("its settings lead to %s", public.ip)
	}
	return place{next.bind, next.advertise}, uses, nil
}

// move opens gossip at the next place, after the node has left at the old one. It tries until it succeeds, and
// returns nil only when ctx ends.
func (c *Cluster) move(ctx context.Context, w *addressWatch, next place) *membership {
	old := *c.self.Load()
	w.moves++
	// The new name sorts after the old one. So in Members, the last member with a session has its present address.
	name := fmt.Sprintf("%s.%06d", c.firstName, w.moves)
	c.self.Store(&identity{name, old.addr, old.uses})
	c.members.startOver(old.name, time.Now())
	c.warnings.silent.Store(false)
	for {
		c.cfg.bind, c.cfg.advertise = next.bind, next.advertise
		m, err := c.open(ctx)
		if err == nil {
			c.log.Warn().Str("old_address", old.addr).Str("new_address", c.self.Load().addr).
				Msg("the addresses of this machine have changed, so gossip has moved")
			return m
		}
		c.warnings.report(addressLost, err.Error())
		if !pauseFor(ctx, addressCheck) {
			return nil
		}
		local, _ := c.localAddrs() // without them, nextPlace fails
		if newer, _, err := c.nextPlace(ctx, w, local); err == nil {
			next = newer
		}
	}
}

// startOver prepares the table for a new memberlist, which knows no member yet. The live members count as lost,
// so that the node joins them again.
func (r *memberTable) startOver(oldName string, now time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, old := range slices.Clone(r.ordered) {
		if old.Name == oldName {
			r.replace(old, nil)
		} else if old.State == Alive {
			m := *old
			m.State, m.Since = Dead, now
			r.replace(old, &m)
		}
	}
	r.closed.Store(false)
	notify(r.changed)
}

// hasMoved reports whether the session of a member that is gone lives on at another address. The caller holds
// the lock.
func (r *memberTable) hasMoved(gone *Member) bool {
	return slices.ContainsFunc(r.bySession[gone.Meta.Session], func(m *Member) bool { return m.State == Alive && m.Addr != gone.Addr })
}

// memberEvents passes on the events of one memberlist. After a move it drops them, because a memberlist goes on
// for some seconds after its shutdown, and would declare the members of its successor dead.
type memberEvents struct {
	delegate
	name string // the gossip name of this node in that memberlist
}

func (e memberEvents) NotifyJoin(n *memberlist.Node)   { e.pass(e.delegate.NotifyJoin, n) }
func (e memberEvents) NotifyUpdate(n *memberlist.Node) { e.pass(e.delegate.NotifyUpdate, n) }
func (e memberEvents) NotifyLeave(n *memberlist.Node)  { e.pass(e.delegate.NotifyLeave, n) }

func (e memberEvents) pass(notify func(*memberlist.Node), n *memberlist.Node) {
	if e.name == e.c.Name() {
		notify(n)
	}
}

// onNetworks leaves out the addresses that other machines cannot use.
func onNetworks(addrs []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(addrs), func(ip netip.Addr) bool { return !ip.IsGlobalUnicast() })
}

// pauseFor returns false if ctx ends first.
func pauseFor(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
