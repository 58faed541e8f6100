package nodecontrol

import (
	"fmt"
	"net/netip"

	"github.com/kelpiehq/kelpie/internal/ops/gossipconf"
)

// This file finds the settings that are valid but are probably mistakes, such as a file of tokens for a node that
// serves no HTTP. A node logs these warnings when it starts. "kelpie config check" shows them too, even if other
// settings are so wrong that no node can be made. So they are found from plain values, and are not among the Controls.

// Ports contains the fields of node.Config that say how others reach the node.
type Ports struct {
	HTTP, HTTPTokens  string
	HTTPOpen          bool
	Gossip, Advertise string
}

// Warning describes a setting that is probably a mistake.
type Warning struct {
	Field string // the name of the field of node.Config
	Text  string
}

// Warnings returns the warnings about p.
func (p Ports) Warnings() (all []Warning) {
	switch {
	case p.HTTP != "":
	case p.HTTPTokens != "":
		all = append(all, Warning{"HTTPTokens", "http tokens: the API is off, because the node has no http address"})
	case p.HTTPOpen:
		all = append(all, Warning{"HTTPOpen", "http open: the API is off, because the node has no http address"})
	}
	if p.Gossip != "off" && isUnreachable(p.Advertise) {
		all = append(all, Warning{"Advertise", fmt.Sprintf("gossip advertise %q: no other node can connect to this address", p.Advertise)})
	}
	return all
}

// isUnreachable reports whether an advertised address is of a kind to which no other machine can connect.
func isUnreachable(advertise string) bool {
	host, _ := gossipconf.SplitAdvertise(advertise)
	ip, err := netip.ParseAddr(host)
	if err != nil {
		return false
	}
	isLinkLocalIPv6 := ip.IsLinkLocalUnicast() && ip.Is6()
	return ip.IsMulticast() || isLinkLocalIPv6 || ip == netip.AddrFrom4([4]byte{255, 255, 255, 255})
}
