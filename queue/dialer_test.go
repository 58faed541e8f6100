package queue

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/chaos/process"
	"github.com/kelpiehq/kelpie/chaos/redisserver"
	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/testkit"
)

const passwordUnderTLS = "never-in-clear"

// wiretap is a dialer without TLS that keeps all bytes that are sent through its connections.
type wiretap struct {
	mu   sync.Mutex
	sent []byte
}

type wiretapConn struct {
	net.Conn
	tap *wiretap
}

func (w *wiretap) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := new(net.Dialer).DialContext(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return wiretapConn{conn, w}, nil
}

func (c wiretapConn) Write(p []byte) (int, error) {
	c.tap.mu.Lock()
	c.tap.sent = append(c.tap.sent, p...)
	c.tap.mu.Unlock()
	return c.Conn.Write(p)
}

func (w *wiretap) sawPassword() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	return bytes.Contains(w.sent, []byte(passwordUnderTLS))
}

// tlsServers starts servers that have only a TLS port, and that ask for passwordUnderTLS.
type tlsServers struct {
	t       *testing.T
	group   *process.Group
	program string
	pem     string // the file with the servers' certificate and key
	ca      string // the file with the authority
	client  *tls.Config

	first *redis.Client // of the server that was started first
}

func newTLSServers(t *testing.T) *tlsServers {
	program, _ := redisserver.Find(t.Context())
	if program == "" {
		t.Skip("no redis-server is on the PATH")
	}
	if len(redistest.Client(t).ConfigGet(t.Context(), "tls-port").Val()) == 0 {
		testkit.NotApplicable(t, "this Redis was built without TLS")
	}
	authority, dir := testkit.Must(certs.NewAuthority("test")), t.TempDir()
	s := &tlsServers{t: t, program: program, pem: filepath.Join(dir, "pem"), ca: filepath.Join(dir, "ca")}
	testkit.Check(t, os.WriteFile(s.pem, []byte(testkit.Must(certs.Issue(authority, "127.0.0.1"))), 0o600))
	testkit.Check(t, os.WriteFile(s.ca, []byte(certs.Public(authority)), 0o600))
	s.client = &tls.Config{RootCAs: x509.NewCertPool(), ServerName: "127.0.0.1"}
	s.client.RootCAs.AppendCertsFromPEM([]byte(authority))
	s.group = testkit.Must(process.Open(process.Options{Name: "kelpie-tls"}))
	t.Cleanup(func() { testkit.Check(t, s.group.Close()) })
	return s
}

// start returns a client of a new server, once that server answers.
func (s *tlsServers) start(name, settings string, args ...string) *redis.Client {
	port, dir := strconv.Itoa(testkit.Must(redisserver.FreePort("127.0.0.1"))), filepath.Join(s.group.Dir(), name)
	testkit.Check(s.t, os.Mkdir(dir, 0o700))
	file := filepath.Join(dir, "redis.conf")
	text := fmt.Sprintf("bind 127.0.0.1\nport 0\ntls-port %s\ntls-cert-file %q\ntls-key-file %[2]q\ntls-auth-clients no\nrequirepass %s\ndir %q\n%s\n",
		port, s.pem, passwordUnderTLS, dir, settings)
	testkit.Check(s.t, os.WriteFile(file, []byte(text), 0o600))
	testkit.Must(s.group.Start(process.Command{Name: name, Program: s.program, Args: append([]string{file}, args...)}))
	rdb := redis.NewClient(&redis.Options{Addr: "127.0.0.1:" + port, Password: passwordUnderTLS, TLSConfig: s.client})
	s.t.Cleanup(func() { _ = rdb.Close() })
	s.first = cmp.Or(s.first, rdb)
	testkit.Eventually(s.t, name+" answers", func() bool { return rdb.Ping(s.t.Context()).Err() == nil })
	return rdb
}

// startCluster starts a Redis Cluster of one master, and returns its address.
func (s *tlsServers) startCluster() string {
	bus := testkit.Must(redisserver.FreePort("127.0.0.1"))
	rdb := s.start("cluster", fmt.Sprintf("cluster-enabled yes\ncluster-announce-ip 127.0.0.1\ncluster-port %d\ntls-cluster yes\ntls-ca-cert-file %q", bus, s.ca))
	testkit.Check(s.t, rdb.ClusterAddSlotsRange(s.t.Context(), 0, 16383).Err())
	testkit.Eventually(s.t, "the cluster is up", func() bool { return strings.Contains(rdb.ClusterInfo(s.t.Context()).Val(), "cluster_state:ok") })
	return rdb.Options().Addr
}

// tlsSetups each start servers, and return the scheme without "redis" or "rediss", and the address from its host on.
var tlsSetups = map[string]func(s *tlsServers) (kind, rest string){
	"one server": func(s *tlsServers) (string, string) { return "", s.start("master", "").Options().Addr + "?" },
	"behind a Sentinel": func(s *tlsServers) (string, string) {
		master := strings.Replace(s.start("master", "").Options().Addr, ":", " ", 1)
		watcher := s.start("sentinel", "sentinel monitor m "+master+" 2", "--sentinel")
		return "+sentinel", watcher.Options().Addr + "/m?sentinel_password=" + passwordUnderTLS + "&"
	},
	"a cluster": func(s *tlsServers) (string, string) {
		testkit.NeedsCluster(s.t)
		return "+cluster", s.startCluster() + "?"
	},
}

func TestAProgramsOptionsCannotTurnTLSOff(t *testing.T) {
	t.Parallel()
	for name, start := range tlsSetups {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTLSServers(t)
			kind, rest := start(s)
			rest = kind + "://:" + passwordUnderTLS + "@" + rest + "dial_timeout=1m&read_timeout=1m"
			plain, secure := "redis"+rest, "rediss"+rest+"&ca="+s.ca
			var tap wiretap
			dialTLS := (&tls.Dialer{Config: s.client}).DialContext
			for what, tt := range map[string]struct {
				address string
				tune    func(*redis.Options)
			}{
				"a plain dialer":                {secure, func(o *redis.Options) { o.Dialer = tap.dial }},
				"no TLSConfig":                  {secure, func(o *redis.Options) { o.TLSConfig = nil }},
				"both":                          {secure, func(o *redis.Options) { o.Dialer, o.TLSConfig = tap.dial, nil }},
				"TLS only in the options":       {plain, func(o *redis.Options) { o.Dialer, o.TLSConfig = tap.dial, &tls.Config{RootCAs: s.client.RootCAs} }},
				"a dialer with TLS":             {secure, func(o *redis.Options) { o.Dialer = dialTLS }},
				"TLS only in the dialer":        {plain, func(o *redis.Options) { o.Dialer = dialTLS }},
				"the dialer of go-redis itself": {secure, func(o *redis.Options) { o.Dialer = redis.NewDialer(o) }},
				"a dialer that wraps its TLS": {secure, func(o *redis.Options) {
					o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
						conn, err := dialTLS(ctx, network, addr)
						return &wiretapConn{conn, new(wiretap)}, err
					}
				}},
			} {
				rdb := testkit.Must(Open(tt.address, tt.tune))
				if err := rdb.Set(t.Context(), "key", what, 0).Err(); err != nil {
					t.Errorf("%s: %v", what, err)
				}
				testkit.Check(t, rdb.Close())
			}
			if tap.sawPassword() {
				t.Error("the password was sent in clear")
			}
		})
	}
}

func TestTheTLSOnAProgramsDialerChecksTheServer(t *testing.T) {
	t.Parallel()
	s := newTLSServers(t)
	var tap wiretap
	open := func(rest string) *redis.Client {
		rdb := testkit.Must(Connect("rediss://:"+passwordUnderTLS+"@"+rest, func(o *redis.Options) { o.Dialer = tap.dial }))
		t.Cleanup(func() { _ = rdb.Close() })
		return rdb
	}
	withoutTLS := open(redistest.Shared(t).Addr() + "?dial_timeout=100ms")
	if err := withoutTLS.Ping(t.Context()).Err(); err == nil || tap.sawPassword() {
		t.Errorf("a server without TLS: error %v, password sent: %v", err, tap.sawPassword())
	}

	server := s.start("master", "").Options().Addr + "?dial_timeout=1m&read_timeout=1m&ca="
	if err := open(server + s.ca + "&server_name=other").Ping(t.Context()).Err(); !errors.As(err, new(x509.HostnameError)) {
		t.Errorf("a certificate with another name: %v", err)
	}
	file := filepath.Join(t.TempDir(), "ca")
	testkit.Check(t, os.WriteFile(file, []byte(certs.Public(testkit.Must(certs.NewAuthority("old")))), 0o600))
	rdb := open(server + file)
	if err := rdb.Ping(t.Context()).Err(); !errors.As(err, new(x509.UnknownAuthorityError)) || !strings.Contains(err.Error(), "Dialer") {
		t.Errorf("a certificate from another authority: %v", err)
	}
	testkit.Check(t, os.Rename(s.ca, file))
	testkit.Check(t, rdb.Ping(t.Context()).Err())
}
