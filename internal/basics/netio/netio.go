// Package netio opens the sockets of a node. Code calls [Dial] and [Listen] in place of package net, so that a test
// in virtual time can replace the real network with a simulated one: see internal/testkit/virtual. The package also
// has small helpers for wrapped connections, and for reading a stream up to a mark.
package netio

import (
	"context"
	"net"
)

// Virtual is the simulated network. It is nil, except in the process of a test in virtual time.
var Virtual interface {
	Dial(addr string) (net.Conn, error)
	Listen(addr string) (net.Listener, error)
	// ListenGossip returns a transport of memberlist. Naming that type here would link
	// memberlist into programs that only enqueue.
	ListenGossip(addr string) (any, error)
}

// OnRedisClient is called with each new *redis.Client for a single server. It is nil except in tests: see
// internal/testkit/patient. Its parameter has the type any, because naming the real type would link go-redis into
// package cluster.
var OnRedisClient func(client any)

// Dial is DialContext of a default net.Dialer.
func Dial(ctx context.Context, network, addr string) (net.Conn, error) {
	if Virtual != nil {
		return Virtual.Dial(addr)
	}
	return new(net.Dialer).DialContext(ctx, network, addr)
}

// Listen is net.Listen.
func Listen(network, addr string) (net.Listener, error) {
	if Virtual != nil {
		return Virtual.Listen(addr)
	}
	return net.Listen(network, addr)
}
