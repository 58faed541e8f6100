package databases

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/stdlib"

	"github.com/kelpiehq/kelpie/queue/outbox"
)

// The driver pgx parses postgres:// URLs itself, but a URL that is copied from an application needs some more care.
// It may have parameters of libpq or Prisma that pgx does not know, it may lead to PgBouncer instead of the server,
// and the database may have any encoding. The errors of pgx also quote the URL, which must not be shown because of
// its password.

func openPostgres(rest string) (*Database, error) {
	if err := checkSecrets(rest); err != nil {
		return nil, err
	}
	c, err := pgx.ParseConfig("postgres://" + rest)
	if err != nil {
		return nil, postgresFault(err)
	}
	// Use no named statements, because PgBouncer may give each statement another session.
	c.DefaultQueryExecMode = pgx.QueryExecModeExec
	if c.ConnectTimeout == 0 {
		c.ConnectTimeout = connectTimeout
	}
	applyParameters(c)
	var options []stdlib.OptionOpenDB
	if c.RuntimeParams["client_encoding"] == "" { // the default would be the encoding of the database
		c.RuntimeParams["client_encoding"], options = "UTF8", append(options, stdlib.OptionAfterConnect(acceptAnyBytes))
	}
	name := "postgres://" + net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port))) + "/" + cmp.Or(c.Database, c.User)
	return &Database{DB: stdlib.OpenDB(*c, options...), Dialect: outbox.Postgres, Name: name}, nil
}

// postgresFault shortens an error of pgx to its fixed words, such as "invalid port", because the rest quotes the
// URL.
func postgresFault(err error) error {
	if file, ok := errors.AsType[*fs.PathError](err); ok {
		return file
	}
	parse, ok := errors.AsType[*pgconn.ParseConfigError](err)
	if !ok {
		return errors.New("is not a URL of PostgreSQL")
	}
	parse.ConnString = ""
	_, why, _ := strings.Cut(parse.Error(), ": ")
	if i := strings.IndexAny(why, `(:"`); i >= 0 {
		why = why[:i]
	}
	return fmt.Errorf("is not a URL of PostgreSQL: %s", strings.TrimSpace(why))
}

// acceptAnyBytes turns off the check for UTF-8 if the database has no encoding (SQL_ASCII). Otherwise one invalid
// byte in a row would make every read fail.
func acceptAnyBytes(ctx context.Context, c *pgx.Conn) (err error) {
	if c.PgConn().ParameterStatus("server_encoding") == "SQL_ASCII" {
		_, err = c.PgConn().Exec(ctx, "SET client_encoding = 'SQL_ASCII'").ReadAll()
	}
	return err
}

// needless lists the parameters of libpq and Prisma that can safely be dropped, each with the values for which that
// is so. nil stands for any value. The relay, which reads the outbox, has its own pool and a time limit on its
// statements.
var needless = map[string][]string{
	"keepalives": nil, "keepalives_idle": nil, "keepalives_interval": nil, "keepalives_count": nil, "sslcompression": nil,
	"fallback_application_name": nil, "gssencmode": {"disable", "prefer"}, "ssl_min_protocol_version": {"TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"},
	"pgbouncer": nil, "connection_limit": nil, "pool_timeout": nil, "schema": {"public"},
}

// applyParameters removes the needless parameters, after applying those that have an effect. pgx does not know them
// and would send them to the server, which would refuse the connection.
func applyParameters(c *pgx.ConnConfig) {
	p := c.RuntimeParams
	p["application_name"] = cmp.Or(p["application_name"], p["fallback_application_name"], "kelpie")
	if p["ssl_min_protocol_version"] == "TLSv1.3" { // lower values need nothing, because Go's minimum is TLS 1.2
		for _, way := range append([]*pgconn.FallbackConfig{{TLSConfig: c.TLSConfig}}, c.Fallbacks...) {
			if way.TLSConfig != nil {
				way.TLSConfig.MinVersion = tls.VersionTLS13
			}
		}
	}
	for name, values := range needless {
		if values == nil || slices.Contains(values, p[name]) {
			delete(p, name)
		}
	}
}

var unknownParameter = regexp.MustCompile(`^unsupported startup parameter[a-z ]*: ([\w.]+)|["«»] ?([\w.]+)`)

// UnknownParameter returns the name of the URL's parameter if PostgreSQL or PgBouncer has refused a connection
// because it does not know that parameter. Otherwise it returns "".
func UnknownParameter(err error) string {
	e, ok := errors.AsType[*pgconn.PgError](err)
	if !ok || e.Code != "42704" && !strings.HasPrefix(e.Message, "unsupported startup parameter") {
		return ""
	}
	if m := unknownParameter.FindStringSubmatch(e.Message); m != nil {
		return m[1] + m[2]
	}
	return ""
}
