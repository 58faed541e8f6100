package sentinel

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/netio"
)

// Behind Sentinels, the master's address changes with each failover. The rest of Kelpie should not have to know
// that. So NewClient returns an ordinary go-redis client whose dialer connects to the server that the Sentinels
// name at that moment.
//
// A replaced master may still accept writes for a while, and these writes are lost. So each connection is tied to
// the master that it was made for, and is closed as soon as the Sentinels name another server.

// Address names a master and its Sentinels.
type Address struct {
	Master             string
	Sentinels          []string // host:port
	Username, Password string   // the login at the Sentinels
	TLS                string   // describes the TLS settings; clients whose settings differ share no connection
	MovingToTLS        bool     // the machines are switching to TLS, so any port may still be plain

	// DialTLS wraps each attempt to connect with TLS, and may change its settings or repeat it. It may be nil.
	DialTLS func(config *tls.Config, connect func(*tls.Config) (net.Conn, error)) (net.Conn, error)
}

// Handle is the part of a client that knows the Sentinels.
type Handle struct {
	address  Address
	server   redis.Options // the options for the master, as the caller gave them
	watch    *watch
	observer atomic.Pointer[Observer]
}

// Status is an interface for a Handle, which may be nil. Unlike Handle, its type does not lead to *redis.Client,
// for which the compiler would write many wrapper methods in each package that uses the type.
type Status interface {
	IsUsed() bool
	Confirms() bool
	Master() string
	MasterIsDown() bool
	Watch() (stop func())
	Inspect(ctx context.Context, prefix string) *Reserve
}

// IsUsed reports whether the client was made from a Sentinel address.
func (h *Handle) IsUsed() bool { return h != nil }

// watches lets all clients of a process share the connections to their Sentinels.
var watches sync.Map

// clientAddr takes the place of a server's address in the options of a client. HandleOf recognizes the client by
// it.
const clientAddr = "Sentinel"

// NewClient returns a client of the master, with the options of server. It does not connect yet.
func NewClient(a Address, server *redis.Options) *redis.Client {
	h := &Handle{address: a, server: *server, watch: &watch{address: a}}
	// A program's own dialer or OnConnect may connect elsewhere or log in differently, so such a client shares no
	// watch.
	if server.Dialer == nil && server.OnConnect == nil {
		key := a
		key.DialTLS = nil
		shared, _ := watches.LoadOrStore(fmt.Sprintf("%#v", key), h.watch)
		h.watch = shared.(*watch)
	}
	o := *server
	o.Addr, o.Dialer = clientAddr, h.dialMaster
	if !h.Confirms() {
		return redis.NewClient(&o)
	}
	o.OnConnect = h.checkRights
	rdb := redis.NewClient(&o)
	rdb.AddHook(newConfirmer(h, rdb))
	return rdb
}

// handleKey is the key of a **Handle in a context. With such a context, dialMaster does not connect, but only
// stores its handle there.
type handleKey struct{}

// HandleOf returns the handle of a client from NewClient, and nil for any other client. It does no I/O. A
// *redis.Client has no field for the handle, so HandleOf gets it from the client's dialer.
func HandleOf(rdb any) (h *Handle) {
	if c, ok := rdb.(interface{ Options() *redis.Options }); ok && c.Options().Addr == clientAddr {
		_, _ = c.Options().Dialer(context.WithValue(context.Background(), handleKey{}, &h), "", "")
	}
	return h
}

// Confirms reports whether the client confirms replies. h may be nil.
func (h *Handle) Confirms() bool { return h != nil && Confirms(h.address.Master) }

// Master returns the address of the master, or "" while the process is not asking the Sentinels or has no answer
// yet. It does no I/O, and h may be nil.
func (h *Handle) Master() string {
	if h == nil {
		return ""
	}
	h.watch.mu.Lock()
	defer h.watch.mu.Unlock()
	return h.watch.master.address()
}

// MasterIsDown reports whether two of the three Sentinels have flagged the master as down within the last second.
// No client can get a confirmed reply then. It does no I/O, and is always false if replies are not confirmed.
func (h *Handle) MasterIsDown() bool {
	if !h.Confirms() {
		return false
	}
	h.watch.mu.Lock()
	defer h.watch.mu.Unlock()
	votes := 0
	for _, a := range h.watch.answers {
		if strings.Contains(a.flags, "s_down") && time.Since(a.asked) < 2*askEvery {
			votes++
		}
	}
	return votes >= 2
}

// Watch keeps asking the Sentinels until stop is called, also without a connection to the master.
func (h *Handle) Watch() (stop func()) {
	h.watch.hold(h)
	return h.watch.release
}

// dialMaster connects to the master. If the master changes meanwhile, it gives up that attempt and connects to the
// new master.
func (h *Handle) dialMaster(ctx context.Context, _, _ string) (net.Conn, error) {
	if to, ok := ctx.Value(handleKey{}).(**Handle); ok {
		*to = h
		return nil, net.ErrClosed
	}
	h.watch.hold(h)
	defer h.watch.release()
	for {
		m, err := h.watch.findMaster(ctx)
		if err != nil {
			return nil, err
		}
		limited, cancel := context.WithCancel(ctx)
		stop := context.AfterFunc(m.ctx, cancel)
		conn, err := h.dial(limited, m.addr)
		stop()
		cancel()
		if err == nil {
			return h.track(conn, m), nil
		}
		h.watch.linger(h)
		if isWrongAuthority(err) {
			return nil, dialError(fmt.Errorf("the master %s: %w", m.addr, err))
		}
		if m.ctx.Err() == nil || ctx.Err() != nil {
			return nil, dialError(fmt.Errorf("the Sentinels name the master %s: %v", m.addr, err))
		}
	}
}

func (h *Handle) dial(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(h.server.DialTimeout, 2*time.Second))
	defer cancel()
	switch {
	case h.server.Dialer != nil:
		return h.server.Dialer(ctx, "tcp", addr)
	case h.address.MovingToTLS:
		return h.dialEither(ctx, addr)
	case h.server.TLSConfig != nil:
		return h.dialTLS(ctx, addr)
	}
	return new(net.Dialer).DialContext(ctx, "tcp", addr)
}

// dialError wraps err as a dial error, which tells callers that nothing was sent.
func dialError(err error) error { return &net.OpError{Op: "dial", Net: "tcp", Err: err} }

// refusalError explains a refusal, and counts as a reply of Redis.
type refusalError string

func (e refusalError) Error() string { return string(e) }
func (refusalError) RedisError()     {}

// masterConn is a connection that ends when its server is no longer the master.
type masterConn struct {
	net.Conn
	master  *master
	release func()
}

// track ties a connection to its master, so that a failover closes it. The connection also keeps the watch running
// until its pool closes it.
func (h *Handle) track(conn net.Conn, m *master) net.Conn {
	if h.server.Protocol == 2 {
		conn = netio.Checkable(conn)
	}
	h.watch.hold(h)
	stop := context.AfterFunc(m.ctx, func() { _ = conn.Close() })
	return &masterConn{conn, m, sync.OnceFunc(func() {
		stop()
		h.watch.release()
	})}
}

// Write fails at once after a failover. So a command never goes to an older master than the one that was known when
// the command began.
func (c *masterConn) Write(p []byte) (int, error) {
	if c.master.ctx.Err() != nil {
		return 0, net.ErrClosed
	}
	return c.Conn.Write(p)
}

func (c *masterConn) Close() error {
	defer c.release()
	if err := c.Conn.Close(); c.master.ctx.Err() == nil {
		return err
	}
	return nil // the failover has closed it already
}

// SyscallConn is how go-redis checks an idle connection before it sends a command.
func (c *masterConn) SyscallConn() (syscall.RawConn, error) {
	if c.master.ctx.Err() != nil {
		return nil, net.ErrClosed
	}
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return netio.Unchecked{}, nil
}
