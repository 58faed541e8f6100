package memnet

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Conn is one end of a connection. Unlike net.Pipe it has a buffer, so a write never waits.
type Conn struct {
	listener *Listener
	peer     *Conn
	changed  chan struct{} // wakes the reader
	closed   chan struct{}

	mu       sync.Mutex
	unread   bytes.Buffer
	err      error // what Read returns after the unread bytes
	deadline time.Time
}

func newConn(l *Listener) *Conn {
	return &Conn{listener: l, changed: make(chan struct{}, 1), closed: make(chan struct{})}
}

// change runs f under the lock, and wakes the reader.
func (c *Conn) change(f func()) {
	c.mu.Lock()
	f()
	c.mu.Unlock()
	select {
	case c.changed <- struct{}{}:
	default:
	}
}

func (c *Conn) Read(p []byte) (int, error) {
	for {
		c.mu.Lock()
		n, _ := c.unread.Read(p)
		err, deadline := c.err, c.deadline
		c.mu.Unlock()
		var expired <-chan time.Time
		switch {
		case n > 0 || len(p) == 0:
			return n, nil
		case err != nil:
			return 0, err
		case !deadline.IsZero():
			expired = time.After(time.Until(deadline))
		}
		select {
		case <-c.changed:
		case <-expired:
			return 0, &net.OpError{Op: "read", Net: "tcp", Err: os.ErrDeadlineExceeded}
		}
	}
}

func (c *Conn) Write(p []byte) (n int, err error) {
	c.peer.change(func() {
		if c.peer.err != nil {
			err = &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
			return
		}
		n, err = c.peer.unread.Write(p)
	})
	return n, err
}

func (c *Conn) Close() error {
	c.listener.accepted.Delete(c)
	c.end(&net.OpError{Op: "read", Net: "tcp", Err: net.ErrClosed})
	c.peer.end(io.EOF)
	return nil
}

func (c *Conn) end(err error) {
	c.change(func() {
		if c.err == nil {
			c.err = err
			close(c.closed)
		}
	})
}

// Closed is closed when either end is.
func (c *Conn) Closed() <-chan struct{} { return c.closed }

func (c *Conn) SetReadDeadline(t time.Time) error {
	c.change(func() { c.deadline = t })
	return nil
}

func (c *Conn) SetDeadline(t time.Time) error    { return c.SetReadDeadline(t) }
func (c *Conn) SetWriteDeadline(time.Time) error { return nil }
func (c *Conn) LocalAddr() net.Addr              { return c.listener.Addr() }
func (c *Conn) RemoteAddr() net.Addr             { return c.listener.Addr() }

// SyscallConn lets go-redis see that an idle connection was closed.
func (c *Conn) SyscallConn() (syscall.RawConn, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return noDescriptor{}, c.err
}

type noDescriptor struct{}

func (noDescriptor) Read(func(uintptr) bool) error  { return nil }
func (noDescriptor) Write(func(uintptr) bool) error { return nil }
func (noDescriptor) Control(func(uintptr)) error    { return nil }
