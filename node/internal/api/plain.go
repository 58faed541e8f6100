package api

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
)

// A node with a certificate serves TLS and plain HTTP on the same port. Health probes and Prometheus can then keep
// using plain HTTP, and a client that forgets https:// gets a clear error instead of a broken connection.
// dualListener tells the two protocols apart by the first byte of a connection. refusePlain then limits what plain
// HTTP may do.

// refusePlain refuses requests without TLS, unless the guard admits them. The health checks and the metrics stay
// open, for probes.
func refusePlain(guard *access.Guard, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.TLS != nil || guard.AdmitsPlain(r) || slices.Contains(openPaths, r.URL.Path) {
			next.ServeHTTP(w, r)
			return
		}
		plainHTTP.errorf("This node has a certificate, and refuses plain HTTP from other machines. %s", plainHTTP.advice).write(w, r)
	})
}

// tlsHandshake is the first byte of a TLS connection. No HTTP method begins with it.
const tlsHandshake = 22

// dualListener accepts TLS and plain HTTP on one port. Each new connection waits for its first
// byte in a goroutine of its own, so that a silent caller delays nobody.
type dualListener struct {
	net.Listener
	config   *tls.Config
	accepted chan accepted
	closed   context.Context
	cancel   func()
	start    sync.Once // the first Accept starts acceptLoop
	running  sync.WaitGroup
}

type accepted struct {
	conn net.Conn
	err  error
}

func newDualListener(l net.Listener, config *tls.Config) *dualListener {
	closed, cancel := context.WithCancel(context.Background())
	return &dualListener{Listener: l, config: config, accepted: make(chan accepted), closed: closed, cancel: cancel}
}

// Accept returns a *tls.Conn for a TLS connection, because net/http sets Request.TLS only for that type.
func (l *dualListener) Accept() (net.Conn, error) {
	l.start.Do(func() { l.running.Go(l.acceptLoop) })
	select {
	case a := <-l.accepted:
		return a.conn, a.err
	case <-l.closed.Done():
		return nil, net.ErrClosed
	}
}

// Close also closes the connections that Accept has not returned, and waits for all goroutines.
func (l *dualListener) Close() error {
	l.start.Do(func() {})
	l.cancel()
	err := l.Listener.Close()
	l.running.Wait()
	return err
}

// acceptLoop accepts connections until the listener is closed. It passes errors on to net/http and continues,
// because net/http itself pauses after a temporary error and closes the listener after any other.
func (l *dualListener) acceptLoop() {
	for l.closed.Err() == nil {
		c, err := l.Listener.Accept()
		if err != nil {
			l.deliver(accepted{err: err})
			continue
		}
		l.running.Go(func() {
			if ready, err := l.detect(c); err != nil || !l.deliver(accepted{conn: ready}) {
				_ = c.Close()
			}
		})
	}
}

func (l *dualListener) deliver(a accepted) bool {
	select {
	case l.accepted <- a:
		return true
	case <-l.closed.Done():
		return false
	}
}

// detect reads the first byte, and returns a connection for its protocol.
func (l *dualListener) detect(c net.Conn) (net.Conn, error) {
	defer context.AfterFunc(l.closed, func() { _ = c.Close() })()
	first := make([]byte, 1)
	_ = c.SetReadDeadline(time.Now().Add(headerTimeout)) // the read reports a closed connection
	if _, err := io.ReadFull(c, first); err != nil {
		return nil, err
	}
	_ = c.SetReadDeadline(time.Time{})
	peeked := &peekedConn{c, first}
	if first[0] == tlsHandshake {
		return tls.Server(peeked, l.config), nil // without HTTP/2, which cannot renew a write deadline that has passed
	}
	return peeked, nil
}

// peekedConn is a connection that first returns the bytes which detect has already read.
type peekedConn struct {
	net.Conn
	unread []byte
}

func (c *peekedConn) Read(b []byte) (int, error) {
	if len(c.unread) == 0 {
		return c.Conn.Read(b)
	}
	n := copy(b, c.unread)
	c.unread = c.unread[n:]
	return n, nil
}

// CloseWrite lets net/http end an early answer without a reset.
func (c *peekedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
