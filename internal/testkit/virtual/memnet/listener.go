// Package memnet is TCP in memory. Under testing/synctest, time passes while a goroutine waits
// for one of its connections. It stands still while one waits for a real socket.
package memnet

import (
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"syscall"
)

const firstPort = 10000

var (
	listeners sync.Map // *Listener by address
	lastPort  atomic.Int32
)

// Listener implements net.Listener.
type Listener struct {
	addr     netip.AddrPort
	incoming chan net.Conn
	closed   chan struct{}
	accepted sync.Map // the open connections, as keys
}

// Listen binds IP:PORT. For port 0 it takes one that it has never given out.
func Listen(addr string) (*Listener, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	if at.Port() == 0 {
		at = netip.AddrPortFrom(at.Addr(), uint16(firstPort+lastPort.Add(1)))
	}
	l := &Listener{addr: at, incoming: make(chan net.Conn), closed: make(chan struct{})}
	if _, taken := listeners.LoadOrStore(at.String(), l); taken {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: syscall.EADDRINUSE}
	}
	return l, nil
}

// Dial connects to a Listener. All other addresses refuse.
func Dial(addr string) (net.Conn, error) {
	if found, ok := listeners.Load(addr); ok {
		l := found.(*Listener)
		client, server := newConn(l), newConn(l)
		client.peer, server.peer = server, client
		l.accepted.Store(server, nil)
		select {
		case l.incoming <- server:
			return client, nil
		case <-l.closed:
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Err: syscall.ECONNREFUSED}
}

// Drop closes a listener and its connections, as the death of its process does.
func Drop(addr string) {
	if found, ok := listeners.Load(addr); ok {
		l := found.(*Listener)
		_ = l.Close()
		for c := range l.accepted.Range {
			_ = c.(*Conn).Close()
		}
	}
}

// Incoming is Accept as a channel.
func (l *Listener) Incoming() <-chan net.Conn { return l.incoming }

// Accept returns a *Conn.
func (l *Listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.incoming:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close frees the address. Connections stay open.
func (l *Listener) Close() error {
	if listeners.CompareAndDelete(l.addr.String(), l) {
		close(l.closed)
	}
	return nil
}

// Addr returns a *net.TCPAddr.
func (l *Listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }
