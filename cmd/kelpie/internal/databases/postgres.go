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

func openPostgres(rest string) (*Database, error) {
	if err := checkSecrets(rest); err != nil {
		return nil, err
	}
	c, err := pgx.ParseConfig("postgres://" + rest)
	if err != nil {
		return nil, postgresFault(err)
	}
	c.DefaultQueryExecMode = pgx.QueryExecModeExec // PgBouncer may give each statement another session
	if c.ConnectTimeout == 0 {
		c.ConnectTimeout = connectTimeout
	}
	applyParameters(c)
	var options []stdlib.OptionOpenDB
	if c.RuntimeParams["client_encoding"] == "" { // else it would be that of the database
		c.RuntimeParams["client_encoding"], options = "UTF8", append(options, stdlib.OptionAfterConnect(acceptAnyBytes))
	}
	name := "postgres://" + net.JoinHostPort(c.Host, strconv.Itoa(int(c.Port))) + "/" + cmp.Or(c.Database, c.User)
	return &Database{DB: stdlib.OpenDB(*c, options...), Dialect: outbox.Postgres, Name: name}, nil
}

// postgresFault keeps the fixed words of an error of pgx, such as "invalid port". The rest
// quotes the URL.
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

// acceptAnyBytes is for a database without an encoding. With UTF8, one invalid byte in a row would
// fail each read.
func acceptAnyBytes(ctx context.Context, c *pgx.Conn) (err error) {
	if c.PgConn().ParameterStatus("server_encoding") == "SQL_ASCII" {
		_, err = c.PgConn().Exec(ctx, "SET client_encoding = 'SQL_ASCII'").ReadAll()
	}
	return err
}

// needless are parameters of libpq and Prisma that a relay can do without. nil stands for any value.
// A relay has its own pool, and its statements have a time limit.
var needless = map[string][]string{
	"keepalives": nil, "keepalives_idle": nil, "keepalives_interval": nil, "keepalives_count": nil, "sslcompression": nil,
	"fallback_application_name": nil, "gssencmode": {"disable", "prefer"}, "ssl_min_protocol_version": {"TLSv1", "TLSv1.1", "TLSv1.2", "TLSv1.3"},
	"pgbouncer": nil, "connection_limit": nil, "pool_timeout": nil, "schema": {"public"},
}

// applyParameters takes out parameters that pgx does not know. It would send them to the server.
func applyParameters(c *pgx.ConnConfig) {
	p := c.RuntimeParams
	p["application_name"] = cmp.Or(p["application_name"], p["fallback_application_name"], "kelpie")
	if p["ssl_min_protocol_version"] == "TLSv1.3" { // Go takes no version below 1.2 anyway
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

// UnknownParameter returns the parameter of the URL for which PostgreSQL or PgBouncer has refused a
// connection, or "".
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
