package queue

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/internal/testkit"
)

func (s *tlsServers) address(kind, rest string) string {
	return "rediss" + kind + "://:" + passwordUnderTLS + "@" + rest + "dial_timeout=1m&read_timeout=1m&pool_size=10&ca=" + s.ca
}

// tunnel is a connection without deadlines, as one through SSH is. It does not show its socket either.
type tunnel struct {
	io.ReadWriteCloser
	closed func()
}

var errNoDeadlines = errors.New("deadline not supported")

func (tunnel) SetDeadline(time.Time) error      { return errNoDeadlines }
func (tunnel) SetReadDeadline(time.Time) error  { return errNoDeadlines }
func (tunnel) SetWriteDeadline(time.Time) error { return errNoDeadlines }
func (tunnel) LocalAddr() net.Addr              { return &net.TCPAddr{} }
func (tunnel) RemoteAddr() net.Addr             { return &net.TCPAddr{} }
func (c tunnel) Close() error                   { c.closed(); return c.ReadWriteCloser.Close() }

func throughTunnel(closed func()) func(*redis.Options) {
	return func(o *redis.Options) {
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(ctx, network, addr)
			return tunnel{conn, closed}, err
		}
	}
}

func TestAConnectionThatTheServerHasClosedCostsNoCall(t *testing.T) {
	t.Parallel()
	for name, start := range tlsSetups {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTLSServers(t)
			address := s.address(start(s))
			for what, tune := range map[string]func(*redis.Options){
				"the address alone":  func(*redis.Options) {},
				"a program's dialer": func(o *redis.Options) { o.Dialer = new(wiretap).dial },
			} {
				rdb := testkit.Must(Open(address, tune))
				var calls sync.WaitGroup
				for range 10 { // each waits, and so needs a connection of its own
					calls.Go(func() { rdb.BLPop(t.Context(), time.Minute, "gate") })
				}
				testkit.Eventually(t, "ten calls wait", func() bool { return strings.Contains(s.first.Info(t.Context()).Val(), "blocked_clients:10") })
				testkit.Check(t, s.first.RPush(t.Context(), "gate", make([]any, 10)...).Err())
				calls.Wait()
				testkit.Check(t, s.first.ClientKillByFilter(t.Context(), "type", "normal").Err())
				for i := range 40 {
					if n, err := rdb.Incr(t.Context(), what).Result(); n != int64(i+1) {
						t.Fatalf("%s: call %d has counted %d: %v", what, i+1, n, err)
					}
				}
				testkit.Check(t, rdb.Close())
			}
		})
	}
}

func TestClosedConnectionsCostNoCallOnThreeMachines(t *testing.T) {
	testkit.Slow(t)
	t.Parallel()
	s := newTLSServers(t)
	both := fmt.Sprintf("tls-replication yes\ntls-ca-cert-file %q\n", s.ca)
	servers := []*redis.Client{s.start("master", both+"repl-diskless-sync-delay 0")}
	master := strings.Replace(s.first.Options().Addr, ":", " ", 1)
	for _, name := range []string{"replica1", "replica2"} {
		servers = append(servers, s.start(name, both+"replicaof "+master+"\nmasterauth "+passwordUnderTLS))
	}
	testkit.Eventually(t, "both replicas are online", func() bool { return strings.Count(s.first.Info(t.Context()).Val(), "state=online") == 2 })
	var sentinels []string
	for i := range 3 {
		settings := both + "sentinel monitor m-confirmed " + master + " 2\nsentinel auth-pass m-confirmed " + passwordUnderTLS
		servers = append(servers, s.start(fmt.Sprint("sentinel", i), settings, "--sentinel"))
		sentinels = append(sentinels, servers[len(servers)-1].Options().Addr)
	}
	rdb := testkit.Must(Open(s.address("+sentinel", strings.Join(sentinels, ",")+"/m-confirmed?sentinel_password="+passwordUnderTLS+"&")))
	defer rdb.Close()
	testkit.Eventually(t, "a call is confirmed", func() bool { return rdb.Set(t.Context(), "first", 1, 0).Err() == nil })
	for _, server := range servers {
		testkit.Check(t, server.ClientKillByFilter(t.Context(), "type", "normal").Err())
	}
	for i := range 40 {
		if n, err := rdb.Incr(t.Context(), "calls").Result(); n != int64(i+1) {
			t.Fatalf("call %d has counted %d: %v", i+1, n, err)
		}
	}
}

func TestADialerNeedsNoDeadlines(t *testing.T) {
	t.Parallel()
	for name, start := range tlsSetups {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newTLSServers(t)
			closed, noteClose := context.WithCancel(t.Context())
			rdb := testkit.Must(Open(s.address(start(s)), throughTunnel(noteClose)))
			defer rdb.Close()
			testkit.Check(t, rdb.Set(t.Context(), "key", strings.Repeat("x", 1<<20), 0).Err())
			ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
			defer cancel()
			if err := rdb.BLPop(ctx, 0, "never").Err(); !errors.Is(err, os.ErrDeadlineExceeded) && !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("a call without an answer ends with %v", err)
			}
			<-closed.Done()
			if got := rdb.Get(t.Context(), "key"); len(got.Val()) != 1<<20 {
				t.Errorf("the next call gets %d bytes: %v", len(got.Val()), got.Err())
			}
		})
	}
}

// The cluster announces 127.0.0.1, and has a new certificate for each case.
func TestTheAddressFillsInAProgramsTLSConfig(t *testing.T) {
	t.Parallel()
	testkit.NeedsCluster(t)
	s := newTLSServers(t)
	_, port, _ := net.SplitHostPort(s.startCluster())
	a := newAuthority(t, "ours")
	s.ca = a.file("ca.crt")
	for what, tt := range map[string]struct {
		certificate, hosts string
		own                *tls.Config
		want               string // in the error
	}{
		"the manual's example on Azure":        {"localhost", "localhost", &tls.Config{MinVersion: tls.VersionTLS13}, ""},
		"the program's name, with two hosts":   {"redis.test", "localhost 127.0.0.1", &tls.Config{ServerName: "redis.test"}, ""},
		"that name is also the first host":     {"localhost", "localhost 127.0.0.1", &tls.Config{ServerName: "localhost"}, ""},
		"the certificate has only the address": {"127.0.0.1", "localhost 127.0.0.1", &tls.Config{}, ""},
		"the program's name must match":        {"127.0.0.1", "127.0.0.1", &tls.Config{ServerName: "redis.test"}, "redis.test"},
		"another name is refused":              {"redis.test", "localhost", &tls.Config{}, "not localhost"},
		"the program's authorities are kept":   {"localhost", "localhost", &tls.Config{RootCAs: x509.NewCertPool()}, "RootCAs of the program"},
	} {
		if ip := net.ParseIP(tt.certificate); ip != nil {
			a.sign(&x509.Certificate{IPAddresses: []net.IP{ip}}, "server")
		} else {
			a.issue("server", tt.certificate)
		}
		testkit.Check(t, s.first.Do(t.Context(), "config", "set", "tls-cert-file", a.file("server.crt"), "tls-key-file", a.file("server.key")).Err())
		hosts := strings.ReplaceAll(tt.hosts, " ", ":"+port+",") + ":" + port
		before := tt.own.Clone()
		rdb := testkit.Must(Open(s.address("+cluster", hosts+"?"), func(o *redis.Options) { o.TLSConfig = tt.own }))
		err := rdb.Set(t.Context(), "key", what, 0).Err()
		if (err == nil) != (tt.want == "") || (err != nil && !strings.Contains(err.Error(), tt.want)) {
			t.Errorf("%s: %v, want %q", what, err, tt.want)
		}
		if tt.own.ServerName != before.ServerName || tt.own.RootCAs != before.RootCAs {
			t.Errorf("%s: the program's tls.Config was changed", what)
		}
		testkit.Check(t, rdb.Close())
	}
}

func TestARedisWithTLSAtMaxclientsIsNotSaidToLackTLS(t *testing.T) {
	t.Parallel()
	s := newTLSServers(t)
	server := s.start("master", "")
	_, port, _ := net.SplitHostPort(server.Options().Addr)
	// The process remembers with which addresses TLS has worked. No other test spells the host in this way.
	known, unknown := s.address("", "127.0.0.1:"+port+"?"), s.address("", "LocalHost:"+port+"?server_name=127.0.0.1&")
	testkit.Check(t, now(t, known))
	testkit.Check(t, server.ConfigSet(t.Context(), "maxclients", "1").Err())
	for address, mayLackTLS := range map[string]bool{known: false, unknown: true} {
		err := now(t, address)
		if !errors.Is(err, ErrUnreachable) || IsUnknown(err) || !strings.Contains(err.Error(), "maxclients") {
			t.Errorf("%v, want ErrUnreachable that names maxclients", err)
		} else if errors.Is(err, ErrNoTLS) != mayLackTLS || strings.Contains(err.Error(), "no TLS") != mayLackTLS {
			t.Errorf("%v; want a missing TLS as a cause: %v", err, mayLackTLS)
		}
	}
}
