package netio

import (
	"crypto/tls"
	"io"
	"net"
	"reflect"
	"sync/atomic"
	"syscall"
	"time"
)

// This file gives go-redis what it needs from a connection that is no plain socket, such as one with TLS or
// through SSH: a way to see that the server has closed it, and deadlines.

// below returns the connection that conn wraps, or nil. A wrapper usually embeds that connection, for example to
// count its bytes.
func below(conn net.Conn) net.Conn {
	if wrapper, ok := conn.(interface{ NetConn() net.Conn }); ok {
		return wrapper.NetConn()
	}
	wrapper := reflect.Indirect(reflect.ValueOf(conn))
	if wrapper.Kind() != reflect.Struct {
		return nil
	}
	for field, value := range wrapper.Fields() {
		if field.Anonymous && field.Type == reflect.TypeFor[net.Conn]() {
			inner, _ := reflect.TypeAssert[net.Conn](value)
			return inner
		}
	}
	return nil
}

// layer returns the outermost of conn and the connections below it that is a T.
func layer[T any](conn net.Conn) (found T, ok bool) {
	for ; conn != nil && !ok; conn = below(conn) {
		found, ok = conn.(T)
	}
	return found, ok
}

// HasTLS reports whether conn is a TLS connection, or wraps one.
func HasTLS(conn net.Conn) bool {
	_, ok := layer[interface{ ConnectionState() tls.ConnectionState }](conn)
	return ok
}

// Checkable lets go-redis see the socket below conn. Before go-redis uses an idle connection, it peeks at its
// socket, and drops the connection if the server has closed it or sent anything. It skips that check for TLS, so
// one call would fail on each connection that the server has closed.
//
// Use it only with RESP2. With RESP3, go-redis would wait for a message behind the bytes that TLS sends for itself.
func Checkable(conn net.Conn) net.Conn {
	if _, isSocket := conn.(syscall.Conn); isSocket {
		return conn
	}
	if socket, ok := layer[syscall.Conn](conn); ok {
		return checkable{conn, socket}
	}
	return conn
}

type checkable struct {
	net.Conn
	socket syscall.Conn
}

func (c checkable) SyscallConn() (syscall.RawConn, error) {
	raw, err := c.socket.SyscallConn()
	return peeker{raw}, err
}

// peeker does not wait for other readers of its socket, which a wrapper may have.
type peeker struct{ syscall.RawConn }

func (p peeker) Read(peek func(uintptr) bool) error {
	return p.Control(func(fd uintptr) { peek(fd) })
}

// Unchecked is a socket in which the check of go-redis finds nothing wrong.
type Unchecked struct{}

func (Unchecked) Control(func(uintptr)) error    { return nil }
func (Unchecked) Read(func(uintptr) bool) error  { return nil }
func (Unchecked) Write(func(uintptr) bool) error { return nil }

// WithDeadlines returns conn if that supports deadlines. Otherwise it returns a pipe to conn, which does. go-redis
// closes a connection after a timeout, and that closes conn too.
func WithDeadlines(conn net.Conn) net.Conn {
	if conn.SetDeadline(time.Time{}) == nil {
		return conn
	}
	near, far := net.Pipe()
	c := &piped{Conn: near, real: conn}
	pump := func(to, from net.Conn) {
		_, _ = io.Copy(to, from) // the user of the pipe gets an error of its own
		c.hasEnded.Store(true)
		_ = far.Close()
	}
	go pump(conn, far)
	go pump(far, conn)
	return c
}

type piped struct {
	net.Conn
	real     net.Conn
	hasEnded atomic.Bool
}

// Close does not wait for the real connection, whose Close may block on a dead network.
func (c *piped) Close() error {
	go c.real.Close()
	return c.Conn.Close()
}

func (c *piped) SyscallConn() (syscall.RawConn, error) {
	if c.hasEnded.Load() {
		return nil, net.ErrClosed
	}
	return Unchecked{}, nil
}
