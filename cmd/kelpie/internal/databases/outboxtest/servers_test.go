package outboxtest

import (
	"crypto/rand"
	"database/sql"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
	"github.com/kelpiehq/kelpie/internal/testkit/testdb"
)

// server is a database of one test. For SQLite it has only a name.
type server struct {
	*testdb.Server
	name   string
	behind *server // PostgreSQL, if this is PgBouncer
}

// onServers runs test once for each database. Only SQLite needs no KELPIE_TEST_OUTBOX.
func onServers(t *testing.T, test func(*testing.T, *server)) {
	t.Run("sqlite", func(t *testing.T) { test(t, &server{name: "sqlite"}) })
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

func openServer(url string) (*sql.DB, error) { return must(databases.Open(url)).DB, nil }

// newServer returns a server that does not run yet. url has verbs for password and port.
func newServer(t *testing.T, name, url, password string) *server {
	o := testdb.Options{Name: name, URL: url, Password: password, Crash: syscall.SIGKILL, Open: openServer}
	return &server{Server: testdb.New(t, o), name: name}
}

// The servers write each commit to the operating system, and do not wait for the disk. So they
// lose nothing when their process dies.
func startPostgres(t *testing.T) *server {
	return &server{Server: testdb.Postgres(t, openServer), name: "postgres"}
}

func startPgBouncer(t *testing.T) *server {
	postgres := startPostgres(t)
	s := newServer(t, "pgbouncer", testdb.PostgresURL, postgres.Password)
	s.behind = postgres
	s.Command = s.Program("pgbouncer", s.File("pgbouncer.ini", `[databases]
postgres = host=127.0.0.1 port=`+postgres.Port+` auth_user=admin
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = `+s.Port+`
unix_socket_dir =
pool_mode = transaction
server_round_robin = 1
server_login_retry = 1
max_client_conn = 500
auth_type = scram-sha-256
auth_file = `+s.File("users", `"admin" "`+s.Password+`"`+"\n")+"\n"))
	s.Start()
	return s
}

func startMariaDB(t *testing.T) *server {
	s := newServer(t, "mariadb", "mysql://admin:%s@127.0.0.1:%s/shop", rand.Text())
	dir := s.Dir()
	options := []string{"--no-defaults", "--datadir=" + dir + "/data", "--tmpdir=" + dir, "--skip-name-resolve", "--innodb-flush-log-at-trx-commit=2"}
	s.Prepare("install", s.Program("mariadb-install-db", append(options, "--skip-test-db")...))
	s.Command = s.Program("mariadbd", append(options, "--bind-address=127.0.0.1", "--port="+s.Port, "--socket="+dir+"/socket",
		"--init-file="+s.File("init.sql", "CREATE DATABASE IF NOT EXISTS shop;\n"+
			"GRANT ALL ON *.* TO admin IDENTIFIED BY '"+s.Password+"' WITH GRANT OPTION;\n"))...)
	s.Start()
	return s
}

// mysqld is the path of MySQL's server. Debian has none: its mysqld is MariaDB.
var mysqld = os.Getenv("KELPIE_TEST_MYSQLD")

func startMySQL(t *testing.T) *server {
	s := newServer(t, "mysql", "mysql://admin:%s@127.0.0.1:%s/shop", rand.Text())
	dir := s.Dir()
	command := []string{mysqld, "--no-defaults", "--user=" + must(user.Current()).Username, "--datadir=" + dir + "/data", "--tmpdir=" + dir,
		"--skip-name-resolve", "--skip-log-bin", "--innodb-flush-log-at-trx-commit=2"}
	s.Prepare("initialize", append(slices.Clone(command), "--initialize"))
	s.Command = append(command, "--bind-address=127.0.0.1", "--port="+s.Port, "--socket="+dir+"/socket", "--mysqlx=off",
		"--init-file="+s.File("init.sql", "CREATE DATABASE IF NOT EXISTS shop;\n"+
			"CREATE USER IF NOT EXISTS admin IDENTIFIED BY '"+s.Password+"';\nGRANT ALL ON *.* TO admin WITH GRANT OPTION;\n"))
	s.Start()
	return s
}

// restart crashes the server and starts it again. SQLite has none.
func (s *server) restart() {
	if s.Server == nil {
		return
	}
	if s.behind != nil {
		s.behind.restart()
	}
	s.Stop()
	s.Start()
}

// address returns the URL of the database. For SQLite it makes a new one.
func (s *server) address(t *testing.T) string {
	if s.Server != nil {
		return s.URL
	}
	path := filepath.Join(t.TempDir(), "shop.db")
	db := must(sql.Open("sqlite", path))
	defer db.Close()
	must(db.Exec("PRAGMA journal_mode = WAL"))
	return "sqlite://" + path
}

// addressAs returns the URL for another user.
func (s *server) addressAs(name string) string {
	return strings.Replace(s.URL, "//admin:", "//"+name+":", 1)
}
