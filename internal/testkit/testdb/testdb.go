// Package testdb runs a database server for one test. It links no SQL driver: the test brings its own.
package testdb

import (
	"context"
	"crypto/rand"
	"database/sql"
	"fmt"
	"net"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

// Options describes a server.
type Options struct {
	Name     string
	URL      string         // with verbs for the password and the port
	Password string         // of all users. Make it random, so that no other server on the port accepts it
	Crash    syscall.Signal // ends the server without a shutdown
	Open     func(url string) (*sql.DB, error)
}

// Server is a database server that ends with its test.
type Server struct {
	URL      string // of the user admin
	Password string
	Port     string
	Command  []string // what Start runs

	t     testing.TB
	opts  Options
	group *process.Group
	child *process.Child
}

// PostgresURL is Options.URL for PostgreSQL.
const PostgresURL = "postgres://admin:%s@127.0.0.1:%s/postgres?sslmode=disable"

// Postgres starts PostgreSQL. It writes each commit to the operating system, and does not wait
// for the disk. So it loses nothing when its process dies.
func Postgres(t testing.TB, open func(url string) (*sql.DB, error)) *Server {
	// After SIGKILL its shared memory would stay.
	s := New(t, Options{Name: "postgres", URL: PostgresURL, Password: rand.Text(), Crash: syscall.SIGQUIT, Open: open})
	s.Prepare("initdb", s.Program("initdb", "-D", "data", "-U", "admin", "--pwfile", s.File("password", s.Password),
		"--auth=scram-sha-256", "-E", "UTF8", "--no-sync", "--no-locale"))
	s.Command = s.Program("postgres", "-D", "data", "-p", s.Port, "-h", "127.0.0.1", "-k", "", "-c", "fsync=off", "-c", "max_connections=200")
	s.Start()
	return s
}

// Group returns a group of processes that end with the test. A failed test shows their logs.
func Group(t testing.TB) *process.Group {
	g := testkit.Must(process.Open(process.Options{Name: "kelpie-test"}))
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(g.LogTails())
		}
		if err := g.Close(); err != nil {
			t.Error(err)
		}
	})
	return g
}

// New returns a server that does not run yet.
func New(t testing.TB, o Options) *Server {
	s := &Server{t: t, opts: o, group: Group(t), Password: o.Password}
	s.Port = strconv.Itoa(testkit.Must(redisserver.FreePort("127.0.0.1")))
	if marker, err := net.ListenPacket("udp", "127.0.0.1:"+s.Port); err == nil { // FreePort leaves the port alone during a restart
		t.Cleanup(func() { _ = marker.Close() })
	}
	s.URL = fmt.Sprintf(o.URL, o.Password, s.Port)
	if os.Geteuid() == 0 {
		testkit.NoError(os.Chown(s.Dir(), testkit.Must(strconv.Atoi(testkit.Must(user.Lookup("nobody")).Uid)), -1))
	}
	t.Cleanup(s.Stop)
	return s
}

// Dir is the server's folder.
func (s *Server) Dir() string { return s.group.Dir() }

// PID is the id of the server's process.
func (s *Server) PID() int { return s.child.PID() }

// File writes a file into the server's folder, and returns its path.
func (s *Server) File(name, text string) string {
	path := filepath.Join(s.Dir(), name)
	testkit.NoError(os.WriteFile(path, []byte(text), 0o644))
	return path
}

// Program returns a command that does not run as root, which the servers refuse.
func (s *Server) Program(name string, args ...string) []string {
	path, err := exec.LookPath(name)
	if err != nil {
		found := append(testkit.Must(filepath.Glob("/usr/lib/postgresql/*/bin/"+name)), testkit.Must(filepath.Glob("/usr/sbin/"+name))...)
		if len(found) == 0 {
			s.t.Fatalf("%s is missing: on Debian, install postgresql, pgbouncer, mariadb-server-core and mariadb-client-core", name)
		}
		path = found[len(found)-1]
	}
	command := append([]string{path}, args...)
	if os.Geteuid() != 0 {
		return command
	}
	nobody := testkit.Must(user.Lookup("nobody"))
	return append([]string{"setpriv", "--reuid=" + nobody.Uid, "--regid=" + nobody.Gid, "--clear-groups"}, command...)
}

func (s *Server) spawn(name string, command []string) *process.Child {
	return testkit.Must(s.group.Start(process.Command{Name: name, Program: command[0], Args: command[1:]}))
}

// Prepare runs a command to its end.
func (s *Server) Prepare(name string, command []string) {
	if err := s.spawn(name, command).Err(); err != nil {
		s.t.Fatalf("%s: %v", name, err)
	}
}

// Start returns when the server answers.
func (s *Server) Start() {
	s.child = s.spawn(s.opts.Name, s.Command)
	db := testkit.Must(s.opts.Open(s.URL))
	defer db.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	for err := db.PingContext(ctx); err != nil; err = db.PingContext(ctx) {
		if s.child.HasEnded() || ctx.Err() != nil {
			s.t.Fatalf("%s does not answer: %v", s.opts.Name, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// Stop crashes the server. Start brings it back with its data.
func (s *Server) Stop() {
	if s.child != nil && !s.child.HasEnded() {
		_ = syscall.Kill(s.child.PID(), s.opts.Crash)
		<-s.child.Ended()
	}
}
