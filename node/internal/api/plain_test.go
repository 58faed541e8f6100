package api

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/certs"
	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/internal/testkit/virtual"
	"github.com/kelpiehq/kelpie/node/internal/web"
)

// These tests are not parallel: while they waited, TestAnUnusedAPICostsNothing would count them.

// tlsServer has a certificate and the token shop. It does not serve yet.
type tlsServer struct {
	*Server
	t      *testing.T
	secret string
	client *http.Client
}

func newTLSServer(t *testing.T, plain bool) tlsServer {
	authority, roots := testkit.Must(certs.NewAuthority("test")), x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(authority))
	pem := []byte(testkit.Must(certs.Issue(authority, "127.0.0.1")))
	secret, line := access.NewToken(access.Caller{Name: "shop", Roles: access.Roles, Queues: []string{"*"}})
	file := filepath.Join(t.TempDir(), "tokens")
	testkit.Check(t, os.WriteFile(file, []byte(line), 0o600))
	server := testkit.Must(Listen("127.0.0.1:0", Source{
		Ready: func() error { return nil }, Metrics: prometheus.NewRegistry(), APIMetrics: NewMetrics(), Log: log.New(io.Discard, "", 0),
		TLS:   &tls.Config{Certificates: []tls.Certificate{testkit.Must(tls.X509KeyPair(pem, pem))}},
		Guard: testkit.Must(access.New(access.Options{TokenFile: file, Plain: plain})),
		Dashboard: func(web.Source) http.Handler {
			return http.HandlerFunc(func(http.ResponseWriter, *http.Request) {})
		},
	}))
	transport := &http.Transport{DialContext: netio.Dial, DisableKeepAlives: true, TLSClientConfig: &tls.Config{RootCAs: roots}}
	return tlsServer{server, t, secret, &http.Client{Transport: transport}}
}

func (s tlsServer) serve() (stop func()) { return s.Serve(func(err error) { s.t.Error(err) }) }

// wrap changes the listener below the dualListener.
func (s tlsServer) wrap(change func(net.Listener) net.Listener) {
	l := s.listener.(*dualListener)
	l.Listener = change(l.Listener)
}

func (s tlsServer) want(scheme, path string, status int, part string) {
	s.t.Helper()
	r := testkit.Must(http.NewRequest(http.MethodGet, scheme+"://"+s.Addr()+path, nil))
	r.Header.Set("Authorization", "Bearer "+s.secret)
	answer, err := s.client.Do(r)
	testkit.Check(s.t, err)
	defer answer.Body.Close()
	if body := string(testkit.Must(io.ReadAll(answer.Body))); answer.StatusCode != status || !strings.Contains(body, part) {
		s.t.Errorf("%s: %d %.300s\nwant %d with %q", r.URL, answer.StatusCode, body, status, part)
	}
}

// remoteListener lets each connection seem to come from another machine.
type remoteListener struct{ net.Listener }

type remoteConn struct{ net.Conn }

func (l remoteListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return remoteConn{c}, err
}

func (remoteConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7), Port: 40000} }

func TestOnePortServesTLSAndPlainHTTP(t *testing.T) {
	for name, tt := range map[string]struct{ remote, plain, served bool }{
		"the own address needs no TLS":      {served: true},
		"another machine needs it":          {remote: true},
		"http_plain admits another machine": {remote: true, plain: true, served: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTLSServer(t, tt.plain)
			if tt.remote {
				s.wrap(func(l net.Listener) net.Listener { return remoteListener{l} })
			}
			defer s.serve()()
			reported := func() bool { return slices.Equal(s.source.Guard.Report(time.Now()).Plain, []string{"shop"}) }
			s.want("https", "/docs", 200, "https://"+s.Addr())
			if reported() {
				t.Error("a token over TLS is reported")
			}
			for _, path := range []string{"/docs", "/"} {
				if tt.served {
					s.want("http", path, 200, "")
				} else {
					s.want("http", path, 403, `"type":"/problems/plain-http"`)
				}
			}
			if reported() != tt.remote {
				t.Errorf("the token is reported: %v", reported())
			}
			for _, path := range openPaths {
				s.want("http", path, 200, "")
				s.want("https", path, 200, "")
			}
		})
	}
}

// failingListener fails at first, as in a process without free files.
type failingListener struct {
	net.Listener
	calls atomic.Int64
}

func (l *failingListener) Accept() (net.Conn, error) {
	if l.calls.Add(1) <= 3 {
		return nil, &net.OpError{Op: "accept", Err: syscall.EMFILE}
	}
	return l.Listener.Accept()
}

func TestATemporaryErrorDoesNotEndTheListener(t *testing.T) {
	s := newTLSServer(t, false)
	s.wrap(func(l net.Listener) net.Listener { return &failingListener{Listener: l} })
	defer s.serve()()
	s.want("https", "/livez", 200, "")
}

type brokenListener struct{ net.Listener }

func (brokenListener) Accept() (net.Conn, error) { return nil, io.ErrClosedPipe }

func TestAnyOtherErrorEndsTheServer(t *testing.T) {
	s, failed := newTLSServer(t, false), make(chan error)
	s.wrap(func(l net.Listener) net.Listener { return brokenListener{l} })
	defer s.Serve(func(err error) { failed <- err })()
	if err := <-failed; !errors.Is(err, io.ErrClosedPipe) {
		t.Error(err)
	}
}

// A goroutine that is left over fails a test in virtual time.
func TestSilentCallersDelayNobodyAndAreClosed(t *testing.T) {
	virtual.Only(t, func(t *testing.T) {
		s := newTLSServer(t, false)
		stop := s.serve()
		closedAfter := func(want time.Duration, then func()) {
			t.Helper()
			start, silent := time.Now(), testkit.Must(netio.Dial(context.Background(), "tcp", s.Addr()))
			defer silent.Close()
			s.want("http", "/livez", 200, "")
			s.want("https", "/livez", 200, "")
			if took := time.Since(start); took > time.Second {
				t.Errorf("other callers have waited for %v", took)
			}
			then()
			if _, err := silent.Read(make([]byte, 1)); err == nil || (time.Since(start)-want).Abs() > time.Second {
				t.Errorf("%v after %v, want the end after %v", err, time.Since(start), want)
			}
		}
		closedAfter(headerTimeout, func() {})
		closedAfter(0, stop)
	})
}
