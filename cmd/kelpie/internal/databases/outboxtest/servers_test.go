package outboxtest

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
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
)

// server is a database of one test. For SQLite it has only a name.
type server struct {
	t        *testing.T
	name     string
	group    *process.Group
	password string // of all users; it is random, so no other server on the port accepts it
	port     string
	url      string // of the user admin

	command []string
	crash   syscall.Signal // ends it without a shutdown
	child   *process.Child
	behind  *server // PostgreSQL, if this is PgBouncer
}

// onServers runs test once for each database. Only SQLite needs no KELPIE_TEST_OUTBOX.
func onServers(t *testing.T, test func(*testing.T, *server)) {
	t.Run("sqlite", func(t *testing.T) { test(t, &server{t: t, name: "sqlite"}) })
	if !everything {
		return
	}
	t.Run("postgres", func(t *testing.T) { test(t, startPostgres(t)) })
	t.Run("mariadb", func(t *testing.T) { test(t, startMariaDB(t)) })
	if mysqld != "" {
		t.Run("mysql", func(t *testing.T) { test(t, startMySQL(t)) })
	}
	t.Run("pgbouncer", func(t *testing.T) { test(t, startPgBouncer(t)) })
}

func newGroup(t *testing.T) *process.Group {
	g := must(process.Open(process.Options{Name: "kelpie-outbox"}))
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

// newServer returns a server that does not run yet. url has verbs for password and port.
func newServer(t *testing.T, name, url, password string, crash syscall.Signal) *server {
	s := &server{t: t, name: name, group: newGroup(t), password: password, crash: crash}
	s.port = strconv.Itoa(must(redisserver.FreePort("127.0.0.1")))
	if marker, err := net.ListenPacket("udp", "127.0.0.1:"+s.port); err == nil { // FreePort leaves the port alone during a restart
		t.Cleanup(func() { _ = marker.Close() })
	}
	s.url = fmt.Sprintf(url, password, s.port)
	if os.Geteuid() == 0 {
		check(os.Chown(s.group.Dir(), must(strconv.Atoi(must(user.Lookup("nobody")).Uid)), -1))
	}
	t.Cleanup(s.stop)
	return s
}

const postgresURL = "postgres://admin:%s@127.0.0.1:%s/postgres?sslmode=disable"

// The servers write each commit to the operating system, and do not wait for the disk. So they
// lose nothing when their process dies.
func startPostgres(t *testing.T) *server {
	s := newServer(t, "postgres", postgresURL, rand.Text(), syscall.SIGQUIT) // after SIGKILL its shared memory would stay
	s.prepare("initdb", "-D", "data", "-U", "admin", "--pwfile", s.file("password", s.password), "--auth=scram-sha-256", "-E", "UTF8", "--no-sync", "--no-locale")
	s.command = s.program("postgres", "-D", "data", "-p", s.port, "-h", "127.0.0.1", "-k", "", "-c", "fsync=off", "-c", "max_connections=200")
	s.start()
	return s
}

func startPgBouncer(t *testing.T) *server {
	postgres := startPostgres(t)
	s := newServer(t, "pgbouncer", postgresURL, postgres.password, syscall.SIGKILL)
	s.behind = postgres
	s.command = s.program("pgbouncer", s.file("pgbouncer.ini", `[databases]
postgres = host=127.0.0.1 port=`+postgres.port+` auth_user=admin
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = `+s.port+`
unix_socket_dir =
pool_mode = transaction
server_round_robin = 1
server_login_retry = 1
max_client_conn = 500
auth_type = scram-sha-256
auth_file = `+s.file("users", `"admin" "`+s.password+`"`+"\n")+"\n"))
	s.start()
	return s
}

func startMariaDB(t *testing.T) *server {
	s := newServer(t, "mariadb", "mysql://admin:%s@127.0.0.1:%s/shop", rand.Text(), syscall.SIGKILL)
	dir := s.group.Dir()
	options := []string{"--no-defaults", "--datadir=" + dir + "/data", "--tmpdir=" + dir, "--skip-name-resolve", "--innodb-flush-log-at-trx-commit=2"}
	s.prepare("mariadb-install-db", append(options, "--skip-test-db")...)
	s.command = s.program("mariadbd", append(options, "--bind-address=127.0.0.1", "--port="+s.port, "--socket="+dir+"/socket",
		"--init-file="+s.file("init.sql", "CREATE DATABASE IF NOT EXISTS shop;\n"+
			"GRANT ALL ON *.* TO admin IDENTIFIED BY '"+s.password+"' WITH GRANT OPTION;\n"))...)
	s.start()
	return s
}

// mysqld is the path of MySQL's server. Debian has none: its mysqld is MariaDB.
var mysqld = os.Getenv("KELPIE_TEST_MYSQLD")

func startMySQL(t *testing.T) *server {
	s := newServer(t, "mysql", "mysql://admin:%s@127.0.0.1:%s/shop", rand.Text(), syscall.SIGKILL)
	dir := s.group.Dir()
	command := []string{mysqld, "--no-defaults", "--user=" + must(user.Current()).Username, "--datadir=" + dir + "/data", "--tmpdir=" + dir,
		"--skip-name-resolve", "--skip-log-bin", "--innodb-flush-log-at-trx-commit=2"}
	if err := s.spawn("initialize", append(slices.Clone(command), "--initialize")).Err(); err != nil {
		t.Fatalf("%s --initialize: %v", mysqld, err)
	}
	s.command = append(command, "--bind-address=127.0.0.1", "--port="+s.port, "--socket="+dir+"/socket", "--mysqlx=off",
		"--init-file="+s.file("init.sql", "CREATE DATABASE IF NOT EXISTS shop;\n"+
			"CREATE USER IF NOT EXISTS admin IDENTIFIED BY '"+s.password+"';\nGRANT ALL ON *.* TO admin WITH GRANT OPTION;\n"))
	s.start()
	return s
}

// file writes a file into the server's folder, and returns its path.
func (s *server) file(name, text string) string {
	path := filepath.Join(s.group.Dir(), name)
	check(os.WriteFile(path, []byte(text), 0o644))
	return path
}

// program returns a command that does not run as root, which the servers refuse.
func (s *server) program(name string, args ...string) []string {
	path, err := exec.LookPath(name)
	if err != nil {
		found := append(must(filepath.Glob("/usr/lib/postgresql/*/bin/"+name)), must(filepath.Glob("/usr/sbin/"+name))...)
		if len(found) == 0 {
			s.t.Fatalf("%s is missing: on Debian, install postgresql, pgbouncer, mariadb-server-core and mariadb-client-core", name)
		}
		path = found[len(found)-1]
	}
	command := append([]string{path}, args...)
	if os.Geteuid() != 0 {
		return command
	}
	nobody := must(user.Lookup("nobody"))
	return append([]string{"setpriv", "--reuid=" + nobody.Uid, "--regid=" + nobody.Gid, "--clear-groups"}, command...)
}

func (s *server) spawn(name string, command []string) *process.Child {
	return must(s.group.Start(process.Command{Name: name, Program: command[0], Args: command[1:]}))
}

// prepare runs a program to its end.
func (s *server) prepare(name string, args ...string) {
	if err := s.spawn(name, s.program(name, args...)).Err(); err != nil {
		s.t.Fatalf("%s: %v", name, err)
	}
}

// start returns when the server answers.
func (s *server) start() {
	s.child = s.spawn(s.name, s.command)
	db := must(databases.Open(s.url)).DB
	defer db.Close()
	ctx, cancel := context.WithTimeout(s.t.Context(), 2*time.Minute)
	defer cancel()
	for err := db.PingContext(ctx); err != nil; err = db.PingContext(ctx) {
		if s.child.HasEnded() || ctx.Err() != nil {
			s.t.Fatalf("%s does not answer: %v", s.name, err)
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func (s *server) stop() {
	if s.child != nil && !s.child.HasEnded() {
		_ = syscall.Kill(s.child.PID(), s.crash)
		<-s.child.Ended()
	}
}

// restart crashes the server and starts it again. SQLite has none.
func (s *server) restart() {
	if s.child == nil {
		return
	}
	if s.behind != nil {
		s.behind.restart()
	}
	s.stop()
	s.start()
}

// address returns the URL of the database. For SQLite it makes a new one.
func (s *server) address(t *testing.T) string {
	if s.url != "" {
		return s.url
	}
	path := filepath.Join(t.TempDir(), "shop.db")
	db := must(sql.Open("sqlite", path))
	defer db.Close()
	must(db.Exec("PRAGMA journal_mode = WAL"))
	return "sqlite://" + path
}

// addressAs returns the URL for another user.
func (s *server) addressAs(name string) string {
	return strings.Replace(s.url, "//admin:", "//"+name+":", 1)
}
