package redisurl

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/basics/plaintext"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
)

// A Redis address usually contains a password, and an error about the address ends up in logs. So the first part of
// this file explains what is wrong with an address, without quoting the password. The second part handles the
// parameters that Kelpie adds to the URLs of go-redis, which name certificates and a password file (identity). The
// third part parses an address that lists several Sentinels, and connects through them (failover).

// URLError is the error for a Redis address that Connect or Open cannot use. It matches ErrBadInput in errors.Is.
type URLError struct {
	// URL is the address, with the user and the password removed.
	URL string

	// Reason names the invalid part of the address. It never contains text that could be a password.
	Reason string
}

// Error returns the address, the reason, and the valid forms of an address.
func (e *URLError) Error() string {
	return fmt.Sprintf("redis URL %q: %s; use redis://[user:password@]host:port[/db], rediss://..., unix://path, redis+cluster://host:port,... or redis+sentinel://host:port,.../MASTER", e.URL, e.Reason)
}

// Unwrap returns ErrBadInput.
func (e *URLError) Unwrap() error { return jobdata.ErrBadInput }

// badURL returns a URLError for an address, from which it removes the credentials.
func badURL(address, why string) error { return &URLError{redact(address), why} }

const quotes = `"'` + "`"

var (
	badValue   = regexp.MustCompile(`^redis: invalid ([a-z_]+) (number|duration|boolean)`)
	badOptions = regexp.MustCompile(`^redis: unexpected option: ([a-z_]+(?:, [a-z_]+)*)$`)
)

// wrongPart turns err, the error from parsing the address of a single server, into a reason that names the wrong
// part of the address and says how to correct it.
func wrongPart(address string, err error) string {
	scheme, rest, hasScheme := strings.Cut(address, "://")
	switch {
	case strings.Trim(address, quotes) != address:
		return "the quotes around it must go"
	case !hasScheme:
		return "the scheme is missing: it must begin with redis://, rediss:// (TLS), unix://, redis+cluster:// or redis+sentinel://"
	case scheme != "redis" && scheme != "rediss" && scheme != "unix":
		return "the scheme must be redis://, rediss:// (TLS), unix://, redis+cluster:// or redis+sentinel://"
	case passwordBreaksOff(rest):
		return encodePassword
	}
	text := err.Error()
	value, options := badValue.FindStringSubmatch(text), badOptions.FindStringSubmatch(text)
	switch {
	case errors.As(err, new(*url.Error)):
		return wrongHost(rest, err)
	case strings.HasPrefix(text, "redis: invalid database"), strings.HasPrefix(text, "redis: invalid URL path"):
		return "the database must be a number, such as /0 after the port"
	case value != nil:
		return "the parameter " + value[1] + " must be a " + value[2]
	case options != nil:
		return "no such parameter: " + options[1]
	case strings.HasPrefix(text, "redis: unexpected option"):
		return "it has a parameter that does not exist"
	}
	return strings.TrimPrefix(text, "redis: ")
}

const encodePassword = "special characters in user and password must be percent-encoded: / as %2F, ? as %3F, # as %23"

// checkFragment refuses an address in which an @ follows a #. A URL ends at the #, so
// redis://:7002#x@db:6379 would silently mean port 7002 of this machine.
func checkFragment(address string) error {
	if _, fragment, _ := strings.Cut(address, "#"); strings.Contains(fragment, "@") {
		scheme, _, _ := strings.Cut(address, "://")
		if !knownScheme.MatchString(scheme) { // it may be part of the password
			scheme = ""
		}
		return &URLError{scheme + "://...", encodePassword}
	}
	return nil
}

var knownScheme = regexp.MustCompile(`^(unix|rediss?(\+sentinel|\+cluster)?)$`)

// passwordBreaksOff reports whether the password contains a /, ? or # that is not percent-encoded, as in
// redis://:ab/cd@db. rest is the address without its scheme. To a URL parser the host seems to end at that
// character, and an @ follows that belongs to no parameter.
func passwordBreaksOff(rest string) bool {
	end, at := strings.IndexAny(rest, "/?#"), strings.LastIndexByte(rest, '@')
	return end > 0 && at > end && !strings.Contains(rest[end:at], "=")
}

// wrongHost explains a parse error in the user, password, host or port.
func wrongHost(rest string, err error) string {
	switch text := err.Error(); {
	case errors.As(err, new(url.EscapeError)):
		return "a % in user or password must be written as %25"
	case strings.Contains(text, "invalid userinfo"):
		return "special characters in user and password must be percent-encoded: a space as %20, [ as %5B"
	case strings.ContainsAny(rest, " \t\r\n"):
		return "it must have no white space"
	case strings.Contains(text, "invalid port"):
		return "the port must be a number from 1 to 65535"
	}
	return "the host is not understood"
}

// identity contains the parameters of an address with which the client and the server authenticate each other.
// queue.Connect describes them. The parameters name files, so that secrets stay out of command lines and the
// environment.
//
// The files cert, key and password_file are read again for each connection, so that they can be replaced while the
// program runs. The file ca is read again when a server's certificate cannot be verified.
type identity struct {
	ca, cert, key, serverName, passwordFile string
}

// takeIdentity removes the parameters of identity from an address, because go-redis would reject them. It returns
// the rest of the address, and the values of these parameters.
func takeIdentity(address string) (rest string, id identity, err error) {
	rest, query, has := strings.Cut(address, "?")
	if !has {
		return address, id, nil
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return "", id, errQuery
	}
	for name, to := range map[string]*string{"ca": &id.ca, "cert": &id.cert, "key": &id.key, "server_name": &id.serverName, "password_file": &id.passwordFile} {
		if values.Has(name) && values.Get(name) == "" {
			return "", id, fmt.Errorf("%s is empty", name)
		}
		*to = values.Get(name)
		values.Del(name)
	}
	if err := id.check(address); err != nil || len(values) == 0 {
		return rest, id, err
	}
	return rest + "?" + values.Encode(), id, nil
}

var errQuery = errors.New("what follows the ? is not understood")

func (id identity) check(address string) error {
	secure := strings.HasPrefix(address, "rediss")
	hasTLSParameter := id.ca != "" || id.cert != "" || id.key != "" || id.serverName != ""
	switch {
	case !secure && hasTLSParameter:
		return errors.New("ca, cert, key and server_name are for rediss:// addresses only")
	case (id.cert == "") != (id.key == ""):
		return errors.New("cert and key belong together")
	}
	return nil
}

// apply reads the files that the identity names, and sets the TLS configuration and the credentials in o. Its
// errors name the file. trusted is nil if the address has no parameter ca.
func (id identity) apply(o *redis.Options) (trusted *authorities, err error) {
	if id.serverName != "" {
		o.TLSConfig.ServerName = id.serverName
	}
	if id.ca != "" {
		if trusted, err = readAuthorities(id.ca); err != nil {
			return nil, fileFault("ca", err)
		}
		o.TLSConfig.RootCAs = trusted.first
	}
	if id.cert != "" {
		if _, err := id.certificate(nil); err != nil {
			return nil, err
		}
		o.TLSConfig.GetClientCertificate = id.certificate
	}
	if id.passwordFile != "" {
		if o.Password != "" {
			return nil, fileFault("password_file", errors.New("the address has a password already"))
		}
		user := o.Username
		if _, _, err := id.login(user); err != nil {
			return nil, err
		}
		o.CredentialsProviderContext = func(context.Context) (string, string, error) { return id.login(user) }
	}
	return trusted, nil
}

// certificate loads the client certificate. It runs for each connection.
func (id identity) certificate(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
	cert, err := readText(id.cert)
	if err != nil {
		return nil, fileFault("cert", err)
	}
	key, err := readText(id.key)
	if err != nil {
		return nil, fileFault("key", err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fileFault("cert and key", err)
	}
	return &pair, nil
}

// login reads the password file. It runs for each connection.
func (id identity) login(user string) (string, string, error) {
	b, err := readText(id.passwordFile)
	password := strings.TrimRight(string(b), "\r\n")
	switch {
	case err != nil:
		return "", "", fileFault("password_file", err)
	case password == "":
		return "", "", fileFault("password_file", fmt.Errorf("%s is empty", id.passwordFile))
	}
	return user, password, nil
}

// readText reads a text file that may have a byte-order mark or be in UTF-16.
func readText(path string) ([]byte, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return plaintext.Decode(b), nil
}

// fileFault returns an ErrBadInput that names the parameter whose file cannot be used.
func fileFault(what string, err error) error {
	return fmt.Errorf("%s of the Redis address: %w%w", what, err, jobdata.BadInput)
}

// isSentinel reports whether address has a Sentinel scheme. It does not validate the rest.
func isSentinel(address string) bool {
	return strings.HasPrefix(address, "redis+sentinel://") || strings.HasPrefix(address, "rediss+sentinel://")
}

// failover is a parsed Sentinel address. Sentinels are the processes that watch the master of Redis, and tell a
// client which server is the master at present.
type failover struct {
	master    string
	sentinels []string
	user      string // user and password log in to the Sentinels
	password  string
	server    *redis.Options // the options for the connections to the Redis servers
	id        identity       // the certificates and the password file, for both servers and Sentinels
	// the address has moving=tls, which "kelpie machines apply --tls" sets while it switches a cluster to TLS
	moving bool
}

const sentinelPort = "26379"

// parseSentinel parses redis+sentinel://[user:password@]host:port,.../MASTER[/db][?options]. A URL can have only
// one host. So parseSentinel takes out the list of Sentinels and the master's name, and parses the rest as the
// address of a single server.
func parseSentinel(address string) (*failover, error) {
	if err := checkFragment(address); err != nil {
		return nil, err
	}
	scheme, rest, _ := strings.Cut(address, "://")
	rest, query, _ := strings.Cut(rest, "?")
	authority, path, _ := strings.Cut(rest, "/")
	userinfo, hosts := "", authority
	if at := strings.LastIndexByte(authority, '@'); at >= 0 {
		userinfo, hosts = authority[:at+1], authority[at+1:]
	}
	f := &failover{}
	var db string
	f.master, db, _ = strings.Cut(path, "/")
	switch {
	case f.master == "":
		return nil, badURL(address, "the name of the master is missing")
	case !printable(f.master):
		return nil, badURL(address, "the name of the master must be printable, without spaces")
	}
	for host := range strings.SplitSeq(hosts, ",") {
		addr, ok := withPort(host, sentinelPort)
		if !ok {
			return nil, badURL(address, "each Sentinel must be host or host:port")
		}
		f.sentinels = append(f.sentinels, addr)
	}
	different := len(slices.Compact(slices.Sorted(slices.Values(f.sentinels))))
	hasOnePerMachine := len(f.sentinels) == sentinel.Machines && different == sentinel.Machines
	if sentinel.Confirms(f.master) && !hasOnePerMachine {
		return nil, badURL(address, "a master whose name ends in -confirmed needs exactly three different Sentinels")
	}
	values, err := url.ParseQuery(query)
	if err != nil {
		return nil, badURL(address, errQuery.Error())
	}
	f.user, f.password = values.Get("sentinel_username"), values.Get("sentinel_password")
	values.Del("sentinel_username")
	values.Del("sentinel_password")
	if scheme == "rediss+sentinel" && values.Get("moving") == "tls" { // any other use of moving is rejected below
		f.moving = true
		values.Del("moving")
	}
	server := strings.TrimSuffix(scheme, "+sentinel") + "://" + userinfo + f.sentinels[0] + "/" + db
	if len(values) > 0 {
		server += "?" + values.Encode()
	}
	f.server, f.id, err = serverOptions(server)
	if err != nil {
		return nil, badURL(address, wrongPart(server, err))
	}
	if f.server.TLSConfig != nil {
		f.server.TLSConfig.ServerName = "" // verify the name of each dialled host
	}
	return f, nil
}

// withPort adds the port in the argument "usual" to a host that has no port. It also reports whether the host is
// valid.
func withPort(host, usual string) (string, bool) {
	name, port, err := net.SplitHostPort(host)
	if err != nil {
		name, port = strings.Trim(host, "[]"), usual
	}
	return net.JoinHostPort(name, port), name != "" && port != "" && printable(name) && !strings.ContainsAny(name, "@/?")
}

func printable(s string) bool {
	return strings.IndexFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }) < 0
}

// connect returns a client that asks the Sentinels for the master, and follows the master after a failover.
func (f *failover) connect(tune []func(*redis.Options)) (*redis.Client, error) {
	trusted, err := f.id.apply(f.server)
	if err != nil {
		return nil, err
	}
	applyTuning(f.server, tune)
	adaptDialer(f.server, trusted)
	a := sentinel.Address{Master: f.master, Sentinels: f.sentinels, Username: f.user, Password: f.password, MovingToTLS: f.moving}
	if c := f.server.TLSConfig; c != nil {
		a.TLS = fmt.Sprint(f.id, c.InsecureSkipVerify)
		a.DialTLS = trusted.dial
	}
	rdb := sentinel.NewClient(a, f.server)
	addErrorHooks(rdb, trusted)
	return rdb, nil
}
