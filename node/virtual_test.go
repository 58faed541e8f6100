package node

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"sync"
	"syscall"

	"github.com/hashicorp/memberlist"
	"github.com/redis/go-redis/v9"
	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/cluster"
	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual/memnet"
)

// startVirtual runs the node in this process. After a kill its goroutines still have to end,
// but it has lost its sockets, its log and the ledger, so nobody hears of it.
func (c *child) startVirtual(o order, log *os.File) {
	link := filepath.Join(c.t.TempDir(), "link")
	testkit.Check(c.t, os.Symlink(filepath.Dir(o.Ledger), link))
	running, stop := context.WithCancel(context.Background())
	draining, abort := context.WithCancel(context.Background())
	m := &machine{log: log}
	m.wall.up.Store(o.Blocked)
	cfg := o.config()
	cfg.Log = zerolog.New(m).With().Timestamp().Logger()
	cfg.Abort, cfg.cluster, cfg.redis = draining.Done(), m.gossip, m.redis
	n := testkit.Must(New(cfg))
	if !o.NoHandler {
		Handle(n, workKind, workHandler(filepath.Join(link, filepath.Base(o.Ledger)), o.Name))
	}
	var once sync.Once
	exit := func(code int) {
		once.Do(func() {
			m.die()
			memnet.Drop(n.httpAddr())
			_ = os.Remove(link)
			abort()
			stop()
			c.code = code
			close(c.ended)
		})
	}
	go func() {
		if err := n.Run(running); err != nil {
			fmt.Fprintln(m, err)
			exit(1)
			return
		}
		exit(0)
	}()
	c.deliver = func(s syscall.Signal) error {
		switch {
		case s == syscall.SIGKILL:
			exit(-1)
		case s == syscall.SIGUSR1:
			m.wall.up.Store(true)
		case s != syscall.SIGTERM:
			return errors.New("it needs a real process")
		case running.Err() == nil:
			stop()
		default:
			abort()
		}
		return nil
	}
}

// machine has the sockets and the log of a node in virtual time.
type machine struct {
	wall wall
	log  *os.File

	mu      sync.Mutex
	dead    bool
	sockets []func() error
}

// Write writes to the log until the machine dies.
func (m *machine) Write(p []byte) (int, error) {
	_, _ = m.log.Write(p)
	return len(p), nil
}

// own closes a socket when the machine dies, or now if it is dead.
func (m *machine) own(closeSocket func() error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sockets = append(m.sockets, closeSocket)
	if m.dead {
		_ = closeSocket()
	}
}

func (m *machine) die() {
	m.wall.up.Store(true)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.dead = true
	_ = m.log.Close()
	for _, closeSocket := range m.sockets {
		_ = closeSocket()
	}
}

func (m *machine) gossip(c *cluster.Config) {
	m.wall.around(c)
	c.Wrap = func(inner memberlist.NodeAwareTransport) memberlist.NodeAwareTransport {
		m.own(inner.Shutdown)
		return &walled{inner, &m.wall}
	}
}

func (m *machine) redis(o *redis.Options) {
	o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := netio.Dial(ctx, network, addr)
		if err == nil {
			m.own(conn.Close)
		}
		return conn, err
	}
}
