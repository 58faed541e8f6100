package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"github.com/kelpiehq/kelpie/chaos/process"
)

// errNoPostgres means that there is no PostgreSQL to start.
var errNoPostgres = errors.New("no PostgreSQL: neither the PATH nor /usr/lib/postgresql has initdb and postgres")

// postgresSettings are those of its manual for a load of many small writes, without
// waiting for the disk, as Redis does not wait here.
var postgresSettings = []string{
	"fsync=off", "synchronous_commit=off", "full_page_writes=off", "wal_level=minimal", "max_wal_senders=0",
	"shared_buffers=1GB", "max_wal_size=8GB", "checkpoint_timeout=30min", "max_connections=200",
	"autovacuum_naptime=5s", "jit=off",
}

// syncedSettings replace some of those for the measure rows, where each commit waits for the disk.
var syncedSettings = []string{"fsync=on", "synchronous_commit=on", "full_page_writes=on"}

func describePostgres() string { return "PostgreSQL with " + strings.Join(postgresSettings, ", ") }

// startPostgres makes a database in a temporary folder and starts a server on it that
// only 127.0.0.1 reaches, with the tables of all systems. It runs as the user postgres or
// nobody if this process runs as root, which PostgreSQL refuses to do. The given
// settings override postgresSettings.
func startPostgres(ctx context.Context, g *process.Group, name string, settings ...string) (_ contender, stop func(), err error) {
	none := contender{}
	bin, err := findPostgres()
	if err != nil {
		return none, nil, err
	}
	as, owner, err := unprivileged()
	if err != nil {
		return none, nil, err
	}
	dir, err := os.MkdirTemp("", "kelpie-peers-postgres-")
	if err != nil {
		return none, nil, err
	}
	if _, err := g.AddCleanup("rm", "-rf", "--", dir); err != nil {
		return none, nil, errors.Join(err, os.RemoveAll(dir))
	}
	if owner >= 0 {
		if err := os.Chown(dir, owner, -1); err != nil {
			return none, nil, err
		}
	}
	data := filepath.Join(dir, "data")
	initdb := append(as, filepath.Join(bin, "initdb"), "-D", data, "-U", "kelpie", "--auth=trust", "-E", "UTF8", "--no-sync", "--no-locale")
	cmd := exec.CommandContext(ctx, initdb[0], initdb[1:]...)
	cmd.Dir = dir
	if out, err := cmd.CombinedOutput(); err != nil {
		return none, nil, fmt.Errorf("initdb: %w: %s", err, strings.TrimSpace(string(out)))
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return none, nil, err
	}
	port := strconv.Itoa(l.Addr().(*net.TCPAddr).Port)
	l.Close()
	command := append(as, filepath.Join(bin, "postgres"), "-D", data, "-p", port, "-c", "listen_addresses=127.0.0.1", "-c", "unix_socket_directories="+dir)
	for _, s := range slices.Concat(postgresSettings, settings) {
		command = append(command, "-c", s)
	}
	child, err := g.Start(process.Command{Name: name, Program: command[0], Args: command[1:], Dir: dir})
	if err != nil {
		return none, nil, err
	}
	c := contender{Address: "postgres://kelpie@127.0.0.1:" + port + "/postgres?sslmode=disable", PID: child.PID()}
	stop = func() { // it removes its shared memory; the group kills it otherwise
		child.Term()
		select {
		case <-child.Ended():
		case <-time.After(5 * time.Second):
		}
	}
	return c, stop, makeTables(ctx, c.Address, child)
}

// openPool returns the pool of one process. It is the same for all systems.
func openPool(ctx context.Context, address string) (*pgxpool.Pool, error) {
	config, err := pgxpool.ParseConfig(address)
	if err != nil {
		return nil, err
	}
	config.MaxConns = 30
	return pgxpool.NewWithConfig(ctx, config)
}

// makeTables waits until the server answers, and makes the tables.
func makeTables(ctx context.Context, address string, child *process.Child) error {
	pool, err := pgxpool.New(ctx, address)
	if err != nil {
		return err
	}
	defer pool.Close()
	deadline := time.Now().Add(30 * time.Second)
	for err = pool.Ping(ctx); err != nil; err = pool.Ping(ctx) {
		if child.HasEnded() || ctx.Err() != nil || time.Now().After(deadline) {
			return fmt.Errorf("postgres does not answer: %w: %s", err, child.LogTail(5))
		}
		time.Sleep(50 * time.Millisecond)
	}
	schema, err := box.Schema()
	if err != nil {
		return err
	}
	if _, err := pool.Exec(ctx, ordersTable+eventsTable+schema); err != nil {
		return err
	}
	m, err := rivermigrate.New(riverpgxv5.New(pool), nil)
	if err != nil {
		return err
	}
	_, err = m.Migrate(ctx, rivermigrate.DirectionUp, nil)
	return err
}

// findPostgres returns the folder of its programs: that on the PATH, or the newest of
// those that Debian does not put there.
func findPostgres() (string, error) {
	if path, err := exec.LookPath("postgres"); err == nil {
		if _, err := os.Stat(filepath.Join(filepath.Dir(path), "initdb")); err == nil {
			return filepath.Dir(path), nil
		}
	}
	newest, best := "", 0
	found, err := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	for _, f := range found {
		version, _ := strconv.Atoi(filepath.Base(filepath.Dir(filepath.Dir(f))))
		if version > best {
			newest, best = filepath.Dir(f), version
		}
	}
	if newest == "" {
		return "", errors.Join(errNoPostgres, err)
	}
	return newest, nil
}

// unprivileged returns what to put before a command so that it does not run as root,
// and the id of that user; nothing and -1 if this process is not root.
func unprivileged() (prefix []string, uid int, err error) {
	if os.Geteuid() != 0 {
		return nil, -1, nil
	}
	for _, name := range []string{"postgres", "nobody"} {
		if u, err := user.Lookup(name); err == nil {
			uid, err := strconv.Atoi(u.Uid)
			return []string{"setpriv", "--reuid=" + u.Uid, "--regid=" + u.Gid, "--clear-groups"}, uid, err
		}
	}
	return nil, -1, errors.New("PostgreSQL does not run as root, and there is no user postgres or nobody")
}

// cpuOf returns the CPU seconds of a process and its children, those that have ended
// too. Without /proc it is -1.
func cpuOf(pid int) (float64, error) {
	found, err := filepath.Glob("/proc/[0-9]*/stat")
	if len(found) == 0 {
		return -1, err
	}
	ticks := 0
	for _, path := range found {
		text, err := os.ReadFile(path)
		_, rest, ok := strings.Cut(string(text), ") ") // the name may hold spaces
		f := strings.Fields(rest)
		if err != nil || !ok || len(f) < 15 {
			continue // it has ended meanwhile
		}
		own := path == fmt.Sprintf("/proc/%d/stat", pid)
		if own || f[1] == strconv.Itoa(pid) {
			for _, field := range f[11:15] { // utime, stime, cutime, cstime
				n, _ := strconv.Atoi(field)
				ticks += n
			}
		}
	}
	return float64(ticks) / 100, nil // USER_HZ, which is 100 everywhere
}
