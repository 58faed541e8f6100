package redisserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/maintnotifications"

	"github.com/kelpiehq/kelpie/chaos/process"
)

// A Server is one real Redis process for a test, a benchmark or "kelpie dev". Starting it returns only when the
// process answers and has loaded its data, so that callers need not sleep. It keeps its address and its files when
// it is killed and restarted, so its clients see what they would see in a real crash of Redis. faults.go has
// further ways to break it.

// Options configures a server. With the zero value, the program is found on the PATH, listens on 127.0.0.1, and
// keeps an append-only file (AOF) that is synced every second.
type Options struct {
	Program  string   // default: the result of Find
	Host     string   // address to listen on and to announce to clients; default 127.0.0.1
	Port     int      // default: any free one
	Dir      string   // for all its files, created if missing; default: a folder in the group's folder
	Fsync    string   // always, everysec or no; default everysec
	NoAOF    bool     // keep nothing on disk
	Password string   // the password that clients must send
	Args     []string // more arguments, such as "--maxmemory", "1gb"
	Env      []string // more environment variables, see ShiftClock
	Name     string   // the name of its process in the group; default redis
}

func (o Options) withDefaults(ctx context.Context) (Options, error) {
	o.Host, o.Fsync, o.Name = cmp.Or(o.Host, "127.0.0.1"), cmp.Or(o.Fsync, "everysec"), cmp.Or(o.Name, "redis")
	if o.Program != "" {
		return o, nil
	}
	program, problem := Find(ctx)
	switch {
	case program != "":
		o.Program = program
		return o, nil
	case problem != "":
		return o, errors.New(problem)
	}
	return o, fmt.Errorf("neither redis-server nor valkey-server is on the PATH; %s or later is needed", Recommended)
}

// Server is a Redis that a process group owns. Its methods are safe for concurrent use. Restart, Disk, Snapshot and
// Rollback run one at a time, but Kill does not wait for them.
type Server struct {
	o     Options
	group *process.Group
	port  int
	dir   string
	rdb   *redis.Client
	name  string

	// marker holds the UDP port with the same number as the server's TCP port. FreePort checks that UDP port, so no
	// other test program takes the server's port while the server is down.
	marker net.PacketConn

	changing  sync.Mutex    // held while the process is changed
	loadDelay time.Duration // the delay for each loaded command, see Reload; guarded by changing

	mu     sync.Mutex
	child  *process.Child
	master string // --replicaof of the next start: "host port", "" for none
	memory string // maxmemory before Full; "" while it is not full
}

// startTimeout bounds the start of a server, with the loading of its data.
const startTimeout = 30 * time.Second

// Start starts a server and waits until it answers.
func Start(ctx context.Context, g *process.Group, o Options) (*Server, error) {
	o, err := o.withDefaults(ctx)
	if err != nil {
		return nil, err
	}
	return start(ctx, g, o, "")
}

func start(ctx context.Context, g *process.Group, o Options, master string) (s *Server, err error) {
	if o.Port != 0 {
		s, err = open(ctx, g, o, master)
	} else {
		s, err = Retry(ctx, func() (*Server, error) { return open(ctx, g, o, master) })
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.Program, err)
	}
	return s, nil
}

func open(ctx context.Context, g *process.Group, o Options, master string) (_ *Server, err error) {
	s := &Server{o: o, group: g, master: master, port: o.Port, dir: o.Dir}
	if s.port == 0 {
		if s.port, err = FreePort(o.Host); err != nil {
			return nil, err
		}
	}
	if s.dir == "" {
		s.dir = filepath.Join(g.Dir(), "redis-"+strconv.Itoa(s.port))
	}
	if err := os.MkdirAll(s.data(), 0o700); err != nil {
		return nil, err
	}
	s.marker, _ = net.ListenPacket("udp", s.Addr()) // the server works without it
	s.rdb = NewClient(s.Addr(), o.Password)
	if err := s.run(ctx); err != nil {
		s.Kill()
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// NewClient returns a client that hides no failure: it does not retry, and it respects
// context deadlines.
func NewClient(addr, password string) *redis.Client {
	return redis.NewClient(clientOptions(addr, password))
}

func clientOptions(addr, password string) *redis.Options {
	return &redis.Options{
		Addr:                     addr,
		Password:                 password,
		MaxRetries:               -1,
		DialerRetries:            1,
		DialTimeout:              5 * time.Second,
		ContextTimeoutEnabled:    true,
		DisableIdentity:          true,
		MaintNotificationsConfig: &maintnotifications.Config{Mode: maintnotifications.ModeDisabled},
	}
}

// URL returns the server's address as a redis:// URL, with the password if there is one. It stays the same over
// restarts.
func (s *Server) URL() string { return URL(s.Addr(), s.o.Password) }

// URL returns the redis:// address of host:port.
func URL(addr, password string) string {
	u := url.URL{Scheme: "redis", Host: addr}
	if password != "" {
		u.User = url.UserPassword("", password)
	}
	return u.String()
}

// Addr returns the server's address as host:port.
func (s *Server) Addr() string { return net.JoinHostPort(s.o.Host, strconv.Itoa(s.port)) }

// Name is the program and its version, such as "redis-server 7.0.15".
func (s *Server) Name() string { return s.name }

// Dir is the folder of all its files: the AOF and the snapshot.
func (s *Server) Dir() string { return s.dir }

func (s *Server) data() string     { return filepath.Join(s.dir, "data") }
func (s *Server) snapshot() string { return filepath.Join(s.dir, "snapshot") }

// Fsync is how often the AOF is synced: always, everysec or no.
func (s *Server) Fsync() string { return s.o.Fsync }

// Close closes the connections to the server. The group ends the process.
func (s *Server) Close() error {
	if s.marker != nil {
		_ = s.marker.Close()
	}
	return s.rdb.Close()
}

// Kill ends the server as kill -9 does, also a paused one, and waits until it is
// gone.
func (s *Server) Kill() {
	if c := s.process(); c != nil {
		c.Kill()
	}
}

// Ended is closed once the current process has ended.
func (s *Server) Ended() <-chan struct{} { return s.process().Ended() }

// Restart starts the server again on the same address with the data that it kept,
// and waits until it has loaded them. A running server is killed first. Afterwards
// it is neither full nor paused.
func (s *Server) Restart(ctx context.Context) error {
	s.changing.Lock()
	defer s.changing.Unlock()
	return s.restart(ctx)
}

func (s *Server) restart(ctx context.Context) error {
	s.Kill()
	if err := s.run(ctx); err != nil {
		return fmt.Errorf("restart of Redis at %s: %w", s.Addr(), err)
	}
	return nil
}

// Pause freezes the server (SIGSTOP): connections stay open, nothing answers.
func (s *Server) Pause() { s.process().Pause() }

// Resume continues a paused server.
func (s *Server) Resume() { s.process().Resume() }

func (s *Server) process() *process.Child {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.child
}

// execScript starts Redis with SIGXFSZ ignored. A write beyond the limit that Disk sets then fails with an error,
// and does not kill the process.
const execScript = `trap '' XFSZ && exec "$@"`

func (s *Server) args() []string {
	appendOnly := "yes"
	if s.o.NoAOF {
		appendOnly = "no"
	}
	args := []string{
		"-c", execScript, s.o.Name, s.o.Program,
		"--port", strconv.Itoa(s.port), "--bind", s.o.Host, "--protected-mode", "no", "--dir", s.data(), "--daemonize", "no",
		"--save", "", "--appendonly", appendOnly, "--appendfsync", s.o.Fsync, "--auto-aof-rewrite-percentage", "0",
	}
	if s.o.Password != "" {
		args = append(args, "--requirepass", s.o.Password)
	}
	if s.loadDelay > 0 {
		args = append(args, "--key-load-delay", strconv.FormatInt(s.loadDelay.Microseconds(), 10))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.master != "" {
		args = append(append(args, "--replicaof"), strings.Fields(s.master)...)
	}
	return append(args, s.o.Args...)
}

// run starts the process and waits until it serves.
func (s *Server) run(ctx context.Context) error {
	child, err := s.group.Start(process.Command{Name: s.o.Name, Program: "/bin/sh", Args: s.args(), Env: s.o.Env})
	if err != nil {
		return err
	}
	s.mu.Lock()
	s.child, s.memory = child, ""
	s.mu.Unlock()
	return waitFor(ctx, child, func(ctx context.Context) error {
		info, err := Ask(ctx, s.rdb)
		if err != nil {
			return err
		}
		if err := checkProcess(info, child); err != nil {
			return err
		}
		engine, version := Identify(info)
		if s.name == "" {
			s.name = engine + "-server " + version
		}
		return nil
	})
}

// Ask returns the section "server" of INFO. It returns an error as long as the server does not listen or is still
// loading its data.
func Ask(ctx context.Context, rdb *redis.Client) (info string, err error) {
	if err := dial(ctx, rdb.Options().Addr); err != nil { // go-redis would log that nobody listens yet
		return "", err
	}
	if err := rdb.Ping(ctx).Err(); err != nil {
		return "", err
	}
	return rdb.Info(ctx, "server").Result()
}

func dial(ctx context.Context, addr string) error {
	c, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return err
	}
	return c.Close()
}

// waitFor calls check until it succeeds. It gives up when the child process has ended, or after startTimeout.
func waitFor(ctx context.Context, child *process.Child, check func(ctx context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	var last error
	for {
		once, done := context.WithTimeout(ctx, 2*time.Second) // a server that does not answer may have ended
		err := check(once)
		done()
		if err == nil {
			return nil
		}
		if last == nil || ctx.Err() == nil { // later errors only say that the time is over
			last = err
		}
		select {
		case <-child.Ended():
			return fmt.Errorf("it ended by itself: %s", child.LogTail(10))
		case <-ctx.Done():
			return fmt.Errorf("%w: %w; it said: %s", context.Cause(ctx), last, child.LogTail(10))
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// checkProcess checks that a reply to INFO comes from child. Another test may have taken the port just before it.
func checkProcess(info string, child *process.Child) error {
	if !strings.Contains(info, fmt.Sprintf("process_id:%d\r\n", child.PID())) {
		return errors.New("another server answers on its port")
	}
	return nil
}
