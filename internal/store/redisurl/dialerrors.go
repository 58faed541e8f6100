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

// A connection to Redis can fail because only one side uses TLS, because the server's certificate comes from an
// unknown authority, or because Redis has too many clients. go-redis often reports only a closed connection or a
// timeout, which does not tell the user what to fix. The hooks in this file watch how each connection begins, so
// that the error can name the cause.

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

// hadTLS contains the address of each server with which this process has completed a TLS handshake. If such a
// server later hangs up in a handshake, a missing TLS setup is not the likely cause: see store.HandshakeError.
var hadTLS sync.Map

// explainDial returns the hook that explains a failure to connect. It recognizes a server that does not answer in
// TLS, and a certificate from an unknown authority. It wraps a connection without TLS in a plainConn. It reports
// every failure as a dial error, so that callers know that no command was sent.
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
	answered  atomic.Bool                    // the server has sent its first bytes
	rejection atomic.Pointer[rejectionError] // the reason that Redis gave for closing the connection, or nil
	readAt    atomic.Int64                   // when data last arrived, in nanoseconds since clockStart
}

var clockStart = time.Now()

// justAnswered is how long after a reply a connection counts as open without a check. It is shorter than a round
// trip.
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

// Read examines the first reply of the server. A TLS alert, or a connection that is closed without any reply,
// suggests that the server expects TLS.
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

// Write returns the reason that Redis gave for closing the connection, if the write fails because of that.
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

// saveRejection remembers the first reply if Redis rejects the connection with it, for example because it has too
// many clients. go-redis may consume that reply as the answer to one of its own commands, and the caller would then
// see only a closed connection.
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
