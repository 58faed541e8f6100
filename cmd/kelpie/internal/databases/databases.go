// Package databases opens the SQL database of an outbox from its URL. An outbox is a table in the application's
// database, whose rows a relay turns into jobs. This is the only package of the command kelpie that imports SQL
// drivers.
//
// Users often paste the URL that their application uses, so the forms of several frameworks are accepted. No error
// and no Database.Name contains a password. In a malformed URL, any part may be the password, so errors state the
// rule that was broken and do not repeat the URL.
package databases

import (
	"database/sql"
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/go-sql-driver/mysql"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/kelpiehq/kelpie/queue/outbox"
)

const (
	connectTimeout = 5 * time.Second
	busyTimeout    = 5 * time.Second // for the write lock of SQLite
	maxConnections = 4
	// maxLifetime limits the age of a connection, so that a relay soon follows a host name that points to a new
	// primary, or a SQLite file that was replaced.
	maxLifetime = time.Minute
)

// Database is a pool of connections. The caller closes DB.
type Database struct {
	DB      *sql.DB
	Dialect outbox.Dialect
	Name    string // a URL without user, password and parameters
}

// Open returns the database at one of these URLs. It reads files that the URL names, such as
// certificates, and does not connect.
//
//	postgres://user:password@host:port/database   or postgresql://, with most parameters of libpq
//	mysql://user:password@host:port/database      or mariadb://
//	sqlite:///path
func Open(address string) (d *Database, err error) {
	scheme, rest, _ := strings.Cut(address, "://")
	// Drop the driver from SQLAlchemy's "postgresql+psycopg", but not for SQLite, whose paths it writes differently.
	if base, _, _ := strings.Cut(scheme, "+"); base != "sqlite" {
		scheme = base
	}
	switch scheme {
	case "postgres", "postgresql":
		d, err = openPostgres(rest)
	case "mysql", "mysql2", "mariadb":
		d, err = openMySQL(rest)
	case "sqlite":
		d, err = openSQLite(rest)
	default:
		err = errors.New("must be a URL that begins with postgres://, mysql://, mariadb:// or sqlite:///")
	}
	if err != nil {
		return nil, err
	}
	d.DB.SetMaxOpenConns(maxConnections)
	d.DB.SetConnMaxLifetime(maxLifetime)
	return d, nil
}

// IsRefused reports whether PostgreSQL or MySQL has refused the login, or has refused a statement because a right
// is missing.
func IsRefused(err error) bool {
	if e, ok := errors.AsType[*pgconn.PgError](err); ok {
		// The SQLSTATE class 28 is a refused login, and 42501 is a missing right.
		return strings.HasPrefix(e.Code, "28") || e.Code == "42501"
	}
	e, ok := errors.AsType[*mysql.MySQLError](err)
	// MySQL's numbers mean that it denies access: to the database (1044), to the user (1045, 1698), to the host
	// (1130), to a table (1142) or to a column (1143).
	return ok && slices.Contains([]uint16{1044, 1045, 1130, 1142, 1143, 1698}, e.Number)
}

var errEncoding = errors.New("special characters in user, password and parameters must be percent-encoded: @ as %40, / as %2F, ? as %3F, # as %23, & as %26, % as %25, a space as %20")

// checkSecrets refuses a URL in which a part of the password could be taken for a host, a database or another
// parameter, as with an unescaped @ or /. The drivers repeat those parts in their errors, and would reveal the
// password. rest is the URL without its scheme.
func checkSecrets(rest string) error {
	if login, after, found := strings.Cut(rest, "@"); found {
		if strings.ContainsAny(login, "/?# ") || strings.Contains(after, "@") {
			return errEncoding
		}
		if _, err := url.PathUnescape(login); err != nil {
			return errEncoding
		}
		rest = after
	}
	if _, err := url.PathUnescape(rest); err != nil || strings.ContainsAny(rest, "# \t\r\n") {
		return errEncoding
	}
	place, query, _ := strings.Cut(rest, "?")
	misplaced := strings.ContainsAny(place, "=&;")
	for parameter := range strings.SplitSeq(query, "&") {
		name, value, found := strings.Cut(parameter, "=")
		if parameter != "" && !found {
			return errEncoding
		}
		misplaced = misplaced || !strings.HasSuffix(name, "password") && strings.Contains(strings.ToLower(value), "password=")
	}
	if misplaced {
		return errors.New("parameters must follow a ?, with & between them")
	}
	return nil
}

// openSQLite opens an existing file. It neither creates the file nor changes its journal mode, because the database
// belongs to the application.
func openSQLite(rest string) (*Database, error) {
	file, err := url.PathUnescape(rest)
	if err != nil || !strings.HasPrefix(file, "/") || strings.HasSuffix(file, "/") || strings.ContainsAny(rest, "?#") || strings.Contains(file, "\x00") {
		return nil, errors.New("must be sqlite:///path, with the absolute path of a file and no parameters")
	}
	if !slices.Contains(sql.Drivers(), "sqlite") {
		return nil, errors.New(`the program of "make dev" and "make demo" has no SQLite; use "make build"`)
	}
	u := url.URL{Scheme: "file", Path: path.Clean(file), RawQuery: fmt.Sprintf("mode=rw&_pragma=busy_timeout(%d)", busyTimeout.Milliseconds())}
	db, err := sql.Open("sqlite", u.String())
	return &Database{DB: db, Dialect: outbox.SQLite, Name: "sqlite://" + u.Path}, err
}
