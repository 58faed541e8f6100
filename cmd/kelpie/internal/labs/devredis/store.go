// Package devredis starts a Redis for commands that must work without any setup: "kelpie dev", "kelpie demo" and
// "kelpie bench". It starts a redis-server or valkey-server if one is on the PATH. Otherwise it falls back on
// miniredis, an imitation of Redis that runs inside this process.
//
// A real server writes an AOF that is synced every second. A crash of the server loses nothing, and a crash of the
// machine loses up to two seconds. Miniredis keeps nothing.
package devredis

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"github.com/alicebob/miniredis/v2"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/redis/embedded"
	"github.com/kelpiehq/kelpie/queue"
)

// ErrKeepsNothing means that Options.Keep was set, but no real server is installed that could keep the data.
var ErrKeepsNothing = errors.New("neither a redis-server nor a valkey-server on the PATH, and the store inside this process keeps nothing")

// ErrPort means that the port is in use or not allowed.
var ErrPort = errors.New("the port cannot be used")

// Options configure a Store. With the zero value, Redis takes a free port and its data are deleted at the end.
type Options struct {
	Port int    // on 127.0.0.1; 0: any free one
	Keep string // folder that keeps the data, for one process at a time
}

// Store is a running Redis.
type Store struct {
	URL    string        // its address as redis://
	Name   string        // "redis-server 7.0.15", "valkey-server 8.1.1" or "miniredis"
	Detail string        // says what it keeps on disk, and where
	Redis  *redis.Client // a connection to it, closed by Close

	server   *redisserver.Server // nil for miniredis
	embedded *miniredis.Miniredis
	lock     *os.File // locks the folder that keeps the data
}

// Open starts the first server on the PATH that is new enough, or else a miniredis. To end a real server, the
// caller closes group. Close releases everything else.
func Open(ctx context.Context, group *process.Group, o Options) (_ *Store, err error) {
	if err := portFree(o.Port); err != nil {
		return nil, err
	}
	s := &Store{}
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Close())
		}
	}()
	program, tooOld := redisserver.Find(ctx)
	switch {
	case program != "":
		err = s.start(ctx, group, program, o)
	case o.Keep != "":
		if err = ErrKeepsNothing; tooOld != "" {
			err = fmt.Errorf("%w (%s)", err, tooOld)
		}
	default:
		err = s.embed(o, tooOld)
	}
	if err != nil {
		return nil, err
	}
	if s.Redis, err = queue.Connect(s.URL); err != nil {
		return nil, err
	}
	return s, nil
}

// portFree checks that a port can be used, because the server's own message about a busy port is long and hard to
// read.
func portFree(port int) error {
	if port == 0 {
		return nil
	}
	l, err := net.Listen("tcp", net.JoinHostPort("127.0.0.1", strconv.Itoa(port)))
	if err != nil {
		return fmt.Errorf("%w: %w", ErrPort, err)
	}
	return l.Close()
}

func (s *Store) start(ctx context.Context, group *process.Group, program string, o Options) (err error) {
	so := redisserver.Options{Program: program, Port: o.Port}
	if o.Keep != "" {
		if s.lock, err = lockFolder(o.Keep); err != nil {
			return fmt.Errorf("%w: %w", ErrFolder, err)
		}
		so.Dir = filepath.Join(filepath.Dir(s.lock.Name()), "redis")
		so.Args = []string{"--auto-aof-rewrite-percentage", "100"} // a kept AOF grows for long, so let Redis compact it
	}
	r, err := redisserver.Start(ctx, group, so)
	if err != nil {
		return err
	}
	s.server, s.URL, s.Name = r, r.URL(), r.Name()
	s.Detail = "AOF with appendfsync " + r.Fsync() + " in " + r.Dir()
	return nil
}

func (s *Store) embed(o Options, tooOld string) error {
	m := miniredis.NewMiniRedis()
	m.ClockTTL(true)
	if err := m.StartAddr(net.JoinHostPort("127.0.0.1", strconv.Itoa(o.Port))); err != nil {
		return fmt.Errorf("miniredis: %w", err)
	}
	embedded.ReportMemory(m)
	s.embedded, s.URL, s.Name = m, "redis://"+m.Addr(), "miniredis"
	s.Detail = "embedded in this process; it keeps nothing"
	if tooOld != "" {
		s.Detail += " (" + tooOld + ")"
	}
	return nil
}

// Real reports whether the store is a real server and not a miniredis.
func (s *Store) Real() bool { return s.server != nil }

// Ended returns a channel that is closed when the server has ended by itself. It returns nil for a miniredis, which
// ends only with this process.
func (s *Store) Ended() <-chan struct{} {
	if s.server == nil {
		return nil
	}
	return s.server.Ended()
}

// Close releases everything except the server's process. Close the process group first, because Close unlocks the
// folder for other processes, and the server must have stopped writing there by then.
func (s *Store) Close() (err error) {
	if s.Redis != nil {
		err = s.Redis.Close()
	}
	if s.embedded != nil {
		s.embedded.Close()
	}
	if s.server != nil {
		err = errors.Join(err, s.server.Close())
	}
	if s.lock != nil {
		err = errors.Join(err, s.lock.Close())
	}
	return err
}

// ErrFolder means that the folder cannot keep the data.
var ErrFolder = errors.New("the folder cannot be used")

// lockFolder reserves a folder for this process, because two servers would destroy each other's AOF. It returns the
// locked file in that folder, whose name is an absolute path. The lock ends when the file is closed or the process
// ends.
func lockFolder(dir string) (*os.File, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		if errors.Is(err, syscall.EWOULDBLOCK) {
			err = fmt.Errorf("another process keeps its data in %s", dir)
		}
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}
