package databases

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"database/sql"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/go-sql-driver/mysql"

	"github.com/kelpiehq/kelpie/queue/outbox"
)

// Users give the database of an outbox as a URL, but the driver for MySQL and MariaDB does not understand URLs. So
// a mysql:// URL is translated here into the driver's configuration. Most of the work is TLS, which can be asked
// for with the driver's parameter tls, with the ssl-mode of MySQL's own clients, or with files of certificates.

// mysqlParameters lists the parameters that a URL may have. Others are refused, because the driver would send them
// to the server as system variables. The parameters for TLS have the same names as in a URL of Redis.
var mysqlParameters = []string{"user", "password", "socket", "tls", "ca", "cert", "key", "server_name", "autocommit", "charset", "ssl-mode"}

// sslModes translates the ssl-mode of MySQL's own clients to tls.
var sslModes = map[string]string{"DISABLED": "false", "PREFERRED": "preferred", "REQUIRED": "skip-verify", "VERIFY_CA": "true", "VERIFY_IDENTITY": "true"}

var charsetName = regexp.MustCompile(`^[a-z0-9]{1,32}$`)

func openMySQL(rest string) (*Database, error) {
	c, err := mysqlConfig(rest)
	if err != nil {
		return nil, err
	}
	connector, err := mysql.NewConnector(c)
	if err != nil {
		return nil, err
	}
	return &Database{DB: sql.OpenDB(connector), Dialect: outbox.MySQL, Name: "mysql://" + c.Addr + "/" + c.DBName}, nil
}

// mysqlConfig parses a URL without its scheme. It fills in the driver's fields directly, because the driver's own
// text format, the DSN, cannot express every name.
func mysqlConfig(rest string) (*mysql.Config, error) {
	if err := checkSecrets(rest); err != nil {
		return nil, err
	}
	login, place, found := strings.Cut(rest, "@")
	if !found {
		login, place = "", rest
	}
	u, err := url.Parse("mysql://" + place)
	if err != nil || strings.ContainsAny(u.Host, "(),") || len(u.Path) < 2 {
		return nil, errors.New("must be mysql://user:password@host:port/database")
	}
	port := cmp.Or(u.Port(), "3306")
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return nil, errors.New("the port must be a number from 1 to 65535")
	}
	// Take + and ; literally, as libpq does.
	q, err := url.ParseQuery(strings.NewReplacer("+", "%2B", ";", "%3B").Replace(u.RawQuery))
	if err != nil {
		return nil, errEncoding
	}
	for name := range q {
		if !slices.Contains(mysqlParameters, name) {
			return nil, errors.New("a URL of MySQL can have only the parameters " + strings.Join(mysqlParameters, ", "))
		}
	}
	user, password, _ := strings.Cut(login, ":")
	user, _ = url.PathUnescape(user) // checkSecrets has shown that this works
	password, _ = url.PathUnescape(password)

	c := mysql.NewConfig()
	c.User, c.Passwd, c.DBName = cmp.Or(q.Get("user"), user), cmp.Or(q.Get("password"), password), u.Path[1:]
	c.Net, c.Addr = "tcp", net.JoinHostPort(cmp.Or(u.Hostname(), "localhost"), port)
	if socket := q.Get("socket"); socket != "" {
		c.Net, c.Addr = "unix", socket
	}
	if q.Has("autocommit") { // for a server on which autocommit is off by default
		on, err := strconv.ParseBool(q.Get("autocommit"))
		if err != nil {
			return nil, errors.New("the parameter autocommit must be 1 or 0")
		}
		c.Params = map[string]string{"autocommit": strconv.FormatBool(on)}
	}
	c.Timeout = connectTimeout
	c.InterpolateParams = true    // one round trip for a statement
	c.Logger = &mysql.NopLogger{} // it would write lines of another format to stderr
	return c, cmp.Or(mysqlCharset(c, q.Get("charset")), mysqlTLS(c, q))
}

// mysqlCharset makes the driver set the character set after each login, because the server's init_connect can
// change it.
func mysqlCharset(c *mysql.Config, name string) error {
	if name = strings.ToLower(name); name == "" || name == "utf8" { // MySQL's utf8 lacks emoji
		name = "utf8mb4"
	}
	if !charsetName.MatchString(name) {
		return errors.New("the parameter charset must be a name such as utf8mb4")
	}
	return c.Apply(mysql.Charset(name, ""))
}

// mysqlTLS applies the parameters for TLS. Without any, a connection over TCP is encrypted if
// the server offers that, as with the clients of MySQL and PostgreSQL.
func mysqlTLS(c *mysql.Config, q url.Values) error {
	mode, ca, cert, key := q.Get("tls"), q.Get("ca"), q.Get("cert"), q.Get("key")
	if q.Has("ssl-mode") {
		if mode = sslModes[strings.ToUpper(q.Get("ssl-mode"))]; mode == "" || q.Has("tls") {
			return errors.New("the parameter ssl-mode must be DISABLED, PREFERRED, REQUIRED, VERIFY_CA or VERIFY_IDENTITY, and replaces tls")
		}
	}
	if !slices.Contains([]string{"", "true", "skip-verify", "preferred", "false"}, mode) {
		return errors.New("the parameter tls must be true, skip-verify, preferred or false")
	}
	if ca+cert+key+q.Get("server_name") == "" {
		if c.TLSConfig = mode; mode == "" && c.Net == "tcp" {
			c.TLSConfig = "preferred"
		}
		return nil
	}
	if mode == "false" || mode == "preferred" || mode == "skip-verify" && ca != "" {
		return errors.New("the parameter tls contradicts ca, cert, key or server_name: leave it out")
	}
	c.TLS = &tls.Config{ServerName: q.Get("server_name"), InsecureSkipVerify: mode == "skip-verify"}
	if ca != "" {
		pem, err := os.ReadFile(ca)
		if err != nil {
			return fmt.Errorf("the parameter ca: %w", err)
		}
		if c.TLS.RootCAs = x509.NewCertPool(); !c.TLS.RootCAs.AppendCertsFromPEM(pem) {
			return fmt.Errorf("the parameter ca: %s has no certificate as PEM", ca)
		}
	}
	if cert+key == "" {
		return nil
	}
	if _, err := tls.LoadX509KeyPair(cert, key); err != nil {
		return fmt.Errorf("the parameters cert and key: %w", err)
	}
	c.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		pair, err := tls.LoadX509KeyPair(cert, key) // read for each connection, so that the files can be renewed
		return &pair, err
	}
	return nil
}
