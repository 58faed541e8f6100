package redisurl

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file finds out why a connection to Redis could not be made or was closed, so that errors name that cause.

// dialHook is a hook of go-redis that only changes how connections are made.
type dialHook func(next redis.DialHook) redis.DialHook

func (h dialHook) DialHook(next redis.DialHook) redis.DialHook        { return h(next) }
func (dialHook) ProcessHook(next redis.ProcessHook) redis.ProcessHook { return next }
func (dialHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// addErrorHooks adds hooks that make errors name their cause: the reason why Redis closed a
// connection, a TLS mismatch, or the key that has the wrong type.
func addErrorHooks(rdb *redis.Client, trusted *authorities) {
	rdb.AddHook(explainDial(rdb.Options(), trusted))
	rdb.AddHook(store.KeyNamer{Redis: rdb})
}

// hadTLS has the address of each server with which this process has made a TLS handshake.
var hadTLS sync.Map

// explainDial detects a TLS mismatch and a wrong authority. It reports every failure to connect as
// a dial error, so that callers know that nothing was sent.
func explainDial(o *redis.Options, trusted *authorities) dialHook {
	secure := o.TLSConfig != nil
	return func(next redis.DialHook) redis.DialHook {
		return func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := next(ctx, network, addr)
			if err == nil && secure {
				hadTLS.Store(addr, true)
			}
			if err == nil && o.Protocol == 2 {
				conn = netio.Checkable(conn)
			}
			s, isSocket := conn.(socket)
			switch op := (*net.OpError)(nil); {
			case err == nil && isSocket && !secure && !netio.HasTLS(conn):
				return &plainConn{socket: s}, nil
			case err == nil:
				return conn, nil
			case errors.As(err, new(x509.UnknownAuthorityError)):
				if errors.As(err, &op) { // from the Sentinels; "dial" is added below
					err = op.Err
				}
				err = fmt.Errorf("%s: %w", trusted.explainUnknown(o.TLSConfig), err)
			case errors.As(err, &op) && op.Op == "dial":
				return nil, err
			case secure && isUnansweredHandshake(err):
				_, hadIt := hadTLS.Load(addr)
				err = &store.HandshakeError{Err: err, HadTLS: hadIt && !errors.As(err, new(tls.RecordHeaderError))}
			}
			return nil, &net.OpError{Op: "dial", Net: network, Err: err}
		}
	}
}

// isUnansweredHandshake reports whether the server has hung up in a TLS handshake, has stayed silent, or has answered
// with something other than TLS.
func isUnansweredHandshake(err error) bool {
	return store.ConnectionLost(err) || errors.Is(err, context.DeadlineExceeded) || errors.As(err, new(tls.RecordHeaderError))
}

// socket is a connection that exposes its file descriptor, with which go-redis checks whether an idle connection
// is still open.
type socket interface {
	net.Conn
	syscall.Conn
}

// plainConn is a connection without TLS that reports why the server closed it.
type plainConn struct {
	socket
	answered  atomic.Bool
	rejection atomic.Pointer[rejectionError] // why Redis closes it
	readAt    atomic.Int64                   // of the last data, since clockStart
}

var clockStart = time.Now()

// justAnswered is less than a round trip.
const justAnswered = 50 * time.Microsecond

// SyscallConn is called by go-redis before each command, to check whether the connection is still open. If the
// server has just answered on this connection, SyscallConn skips that check to save its system call.
func (c *plainConn) SyscallConn() (syscall.RawConn, error) {
	if age := time.Since(clockStart) - time.Duration(c.readAt.Load()); age > 0 && age < justAnswered {
		return netio.Unchecked{}, nil
	}
	return c.socket.SyscallConn()
}

// alert is the start of the TLS alert that a server sends to a client without TLS.
const alert = "\x15\x03"

func (c *plainConn) Read(p []byte) (int, error) {
	n, err := c.socket.Read(p)
	if err == nil {
		c.readAt.Store(int64(time.Since(clockStart)))
	}
	if c.answered.Load() {
		return n, c.explain(err)
	}
	text := string(p[:min(n, 200)])
	switch {
	case strings.HasPrefix(text, alert):
		return 0, jobdata.ErrWantsTLS
	case n > 0:
		c.answered.Store(true)
		c.saveRejection(text)
	case store.ConnectionLost(err):
		err = fmt.Errorf("%w: %w", jobdata.ErrWantsTLS, err)
	}
	return n, err
}

func (c *plainConn) Write(p []byte) (int, error) {
	n, err := c.socket.Write(p)
	if err != nil && store.ConnectionLost(err) && c.rejection.Load() == nil { // what Redis said may still be unread
		text := make([]byte, 200)
		_ = c.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
		unread, _ := c.socket.Read(text)
		c.saveRejection(string(text[:unread]))
	}
	return n, c.explain(err)
}

// saveRejection saves the first reply if it rejects the connection. go-redis may consume it as the
// reply to one of its own commands.
func (c *plainConn) saveRejection(text string) {
	line, _, _ := strings.Cut(text, "\r\n")
	said, isError := strings.CutPrefix(line, "-")
	rejectsConnection := strings.Contains(said, "max number of clients") || strings.HasPrefix(said, "DENIED")
	if isError && rejectsConnection {
		c.rejection.Store(new(rejectionError(said)))
	}
}

// explain replaces a lost-connection error with the rejection from Redis, if there was one.
func (c *plainConn) explain(err error) error {
	if said := c.rejection.Load(); said != nil && store.ConnectionLost(err) {
		return *said
	}
	return err
}

// rejectionError is an error that Redis sent before any command.
type rejectionError string

func (r rejectionError) Error() string { return string(r) }
func (rejectionError) RedisError()     {}
