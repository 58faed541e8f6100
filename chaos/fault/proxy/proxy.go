// Package proxy is a TCP proxy for tests, which stands between a client and Redis and breaks their connection on
// demand. It can cut the connection, block one direction, slow it down, or break it at a certain command. The chaos
// tests use it to create network faults that are too rare to wait for.
//
//	client ── up ──▶ Redis      each direction keeps the order, holds what arrives while
//	       ◀─ down ──           it is blocked, and adds its delay
//
// A Proxy parses Redis's protocol (RESP), so it knows which reply belongs to which command, and which Lua script a
// command runs. A Shot is an order to wait for certain commands, and to do one of these things to them:
//
//	DropReply  Redis executes the command, and the connection ends before the reply
//	LateCopy   Redis executes the command, and later a copy of it
//	Hold       the command arrives late, and so does what follows on its connection
//	Late       the connection breaks, and then the command arrives
//	Lose       the connection breaks, and the command never arrives
//
// A blocked direction is like a network that drops packets. TCP sends them again, so everything arrives when the
// direction opens, even if the client has closed its connection meanwhile. Cut is like a host that refuses and
// resets connections.
//
// # Limits
//
// While a direction is blocked, a new connection is accepted, but gets no answer. If Redis is gone, a new
// connection is accepted and then reset. After SUBSCRIBE, MONITOR, PSYNC, SYNC or CLIENT REPLY, replies no longer
// match commands, so the proxy passes that connection on without looking at it. TLS is not supported.
package proxy

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
)

// Proxy passes connections on to Redis. Its methods are safe for concurrent use.
type Proxy struct {
	// Before, if it is set before Run, is called with each command before Redis gets it. name is the name of the
	// script, or of the command in lower case. Before may block, which holds up that connection.
	Before func(name string, args []string)
	// After, if it is set before Run, is called with each command and its reply in RESP. It returns the reply that
	// the client gets, and may block too.
	After func(name string, args []string, reply []byte) []byte

	addr     string
	upstream func() string
	names    *Names
	up, down *gate
	work     sync.WaitGroup // links and late commands; Run waits for them

	ctx context.Context // set by Run before it accepts a connection

	mu       sync.Mutex
	listener net.Listener // nil: cut or ended
	changed  sync.Cond    // wakes Run after Mend and at the end
	ended    bool
	links    map[*link]bool
	shots    []*Aimed // the oldest first
}

// Listen returns a proxy that listens on addr, where port 0 means any free port. upstream is called for each new
// connection, and returns host:port of Redis. Several proxies may share names. The proxy accepts connections only
// during Run, which closes the listener in the end.
func Listen(addr string, upstream func() string, names *Names) (*Proxy, error) {
	l, err := listen(addr)
	if err != nil {
		return nil, fmt.Errorf("proxy: %w", err)
	}
	p := &Proxy{
		addr: l.Addr().String(), upstream: upstream, names: names, up: newGate(), down: newGate(),
		listener: l, links: map[*link]bool{},
	}
	p.changed.L = &p.mu
	return p, nil
}

func listen(addr string) (net.Listener, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || port != "0" {
		return net.Listen("tcp", addr)
	}
	return redisserver.Retry(context.Background(), func() (net.Listener, error) {
		port, err := redisserver.FreePort(host)
		if err != nil {
			return nil, err
		}
		return net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	})
}

// Addr returns the proxy's host:port, which stays the same after Cut and Mend.
func (p *Proxy) Addr() string { return p.addr }

// Run serves until ctx ends, then closes all connections and the address.
func (p *Proxy) Run(ctx context.Context) error {
	p.ctx = ctx
	p.work.Go(func() {
		<-ctx.Done()
		p.end()
	})
	for l := p.current(); l != nil; l = p.current() {
		client, err := l.Accept()
		switch {
		case err == nil:
			p.admit(ctx, client)
		case !errors.Is(err, net.ErrClosed) && !errors.Is(err, syscall.EINVAL): // such as too many open files
			time.Sleep(50 * time.Millisecond)
		}
	}
	p.work.Wait()
	return nil
}

// current returns the listener, and blocks while the proxy is cut. It returns nil at the end.
func (p *Proxy) current() net.Listener {
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.listener == nil && !p.ended {
		p.changed.Wait()
	}
	return p.listener
}

// admit starts a link for a new connection, unless the proxy was cut meanwhile.
func (p *Proxy) admit(ctx context.Context, client net.Conn) {
	l := newLink(p, client)
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.listener == nil {
		l.end(true)
		return
	}
	p.links[l] = true
	p.work.Go(func() {
		l.serve(ctx)
		p.mu.Lock()
		defer p.mu.Unlock()
		delete(p.links, l)
	})
}

func (p *Proxy) end() {
	p.mu.Lock()
	p.ended = true
	p.changed.Signal()
	p.mu.Unlock()
	p.Cut()
}

// SetUp sets the direction from clients to Redis, also for existing connections.
func (p *Proxy) SetUp(w Way) { p.up.set(w) }

// SetDown sets the direction from Redis to clients.
func (p *Proxy) SetDown(w Way) { p.down.set(w) }

// Cut resets all connections, and refuses new connections until Mend. Messages that were on their way are lost, but
// the delayed commands of the shots Late and LateCopy still arrive.
func (p *Proxy) Cut() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.listener != nil {
		hangUp(p.listener)
		p.listener = nil
	}
	for l := range p.links {
		l.end(true)
	}
}

// hangUp shuts a listener down before it closes it. Close alone may leave the port open, because a child process
// that is just being started shares all descriptors until its exec.
func hangUp(l net.Listener) {
	if raw, err := l.(*net.TCPListener).SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_RD) })
	}
	l.Close()
}

// Mend listens again after a Cut. An error means that another program has taken the port, or that Run has ended.
func (p *Proxy) Mend() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ended {
		return errors.New("proxy: it has ended")
	}
	if p.listener != nil {
		return nil
	}
	l, err := net.Listen("tcp", p.addr)
	if err != nil {
		return fmt.Errorf("proxy: %w", err)
	}
	p.listener = l
	p.changed.Signal()
	return nil
}

// Aim installs a shot. If several shots match a command, the oldest one hits.
func (p *Proxy) Aim(s Shot) *Aimed {
	a := newAimed(s)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shots = append(p.shots, a)
	return a
}

// aim gives a command to the oldest shot that matches.
func (p *Proxy) aim(c *command) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.shots = slices.DeleteFunc(p.shots, (*Aimed).over)
	for _, a := range p.shots {
		if a.hit(c) {
			c.aimed = a
			return true
		}
	}
	return false
}

// lateTimeout limits the time for sending a late command and reading its reply.
const lateTimeout = 10 * time.Second

// late waits for the delay of a shot, and then sends the command on a new connection, after the logins of the
// original connection. It returns a summary of the reply.
func (p *Proxy) late(c *command, logins [][]byte) string {
	if history.Sleep(p.ctx, c.aimed.shot.Delay) != nil {
		return "error: the proxy has ended"
	}
	conn, err := dial(p.ctx, p.upstream())
	if err != nil {
		return "error: " + err.Error()
	}
	defer conn.Close()
	defer context.AfterFunc(p.ctx, func() { conn.Close() })()
	reply, err := ask(conn, append(logins, c.raw))
	if err != nil {
		return "error: " + err.Error()
	}
	return summary(reply)
}

// ask sends commands and returns the reply to the last one.
func ask(conn net.Conn, commands [][]byte) (reply []byte, err error) {
	if err := conn.SetDeadline(time.Now().Add(lateTimeout)); err != nil {
		return nil, err
	}
	r := bufio.NewReader(conn)
	for _, raw := range commands {
		if _, err := conn.Write(raw); err != nil {
			return nil, err
		}
		if reply, err = readValue(r); err != nil {
			return nil, err
		}
	}
	return reply, nil
}
