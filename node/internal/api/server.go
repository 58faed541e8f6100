// Package api is the HTTP server of a node. It serves health checks and metrics, the HTTP API
// for programs that do not talk to Redis themselves, and the dashboard.
//
// /livez says that the process runs. /readyz says that the node takes jobs: Redis answers, and the
// node is registered and not draining. /metrics is for Prometheus. These three need no token, so
// bind the server to loopback or to a private network. Neither health check depends on gossip.
// /livez does not depend on Redis, so that a Redis outage does not make an orchestrator restart
// the nodes.
//
// With a certificate, one port serves both TLS and plain HTTP; see docs/production/access.md.
//
// If the node has tokens or runs with --http-open, it also serves the HTTP API under /v1/; see
// docs/reference/http.md. To add a call, add a route (see service.go). Its checks, its OpenAPI description and the
// tests of its failures are derived from the route.
package api

import (
	"context"
	"crypto/tls"
	"errors"
	"log"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/basics/netio"
	"github.com/kelpiehq/kelpie/internal/features/pull"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/node/internal/web"
	"github.com/kelpiehq/kelpie/queue"
)

// Source is what a Server needs from its node: data, settings and callbacks.
type Source struct {
	Ready   func() error // nil, or why the node takes no jobs now
	Metrics prometheus.Gatherer
	TLS     *tls.Config // nil: only plain HTTP
	Log     *log.Logger // for failed handshakes and panics; nil means the standard logger

	// Without a Guard, which checks the callers, the API and the dashboard are off.
	Guard      *access.Guard
	BasePath   string // prefix of the API and the dashboard, without a final slash
	Dashboard  func(web.Source) http.Handler
	Origins    []string                      // web origins whose pages may call the API
	Client     func() (*queue.Client, error) // returns the same client each time
	Draining   func() bool
	Outage     func() error // if not nil, an error means that Redis is down and writes should fail at once
	Workers    pull.Service // serves pull workers; nil if there is no node
	APIMetrics *Metrics
	// logs the cause of a 5xx answer, unless the node drains or the request broke off
	Failed func(route, requestID string, err error)
}

// Server serves HTTP on one address.
type Server struct {
	listener net.Listener
	server   *http.Server
	source   Source
	metrics  *Metrics
	monitor  func() (*overview.Monitor, error) // creates the Monitor on its first call
	stopping context.Context                   // ends when the server begins to stop
}

// stopTimeout limits the wait for requests in flight when the node stops.
const stopTimeout = time.Second

// writeTimeout limits an answer, or one part of a stream.
const writeTimeout = 30 * time.Second

// headerTimeout limits the wait for the header of a request, and for the first byte of a connection.
const headerTimeout = 5 * time.Second

// openPaths need no token and no TLS.
var openPaths = []string{"/livez", "/readyz", "/metrics"}

// Listen binds the address; a port of 0 means any free one.
func Listen(address string, s Source) (*Server, error) {
	l, err := netio.Listen("tcp", address)
	if err != nil {
		return nil, err
	}
	if s.TLS != nil {
		l = newDualListener(l, s.TLS)
	}
	stopping, stop := context.WithCancel(context.Background())
	server, mux := newServer(stopping, s), routes(s)
	if server.listener = l; s.Guard != nil {
		mux.Handle("/", server.handler())
		for _, path := range openPaths {
			mux.HandleFunc(path, onlyGet)
		}
	}
	server.server = &http.Server{
		Handler: mux, ReadHeaderTimeout: headerTimeout, ReadTimeout: 10 * time.Second,
		WriteTimeout: writeTimeout, IdleTimeout: time.Minute, MaxHeaderBytes: 1 << 14, ErrorLog: s.Log,
	}
	if s.TLS != nil && s.Guard != nil {
		server.server.Handler = refusePlain(s.Guard, mux)
	}
	server.server.RegisterOnShutdown(stop)
	return server, nil
}

// NewHandler returns a handler for the API and the dashboard, without health checks and metrics. It works until
// stopping ends. It exists for dashboard.Mount, and may change with any release.
func NewHandler(stopping context.Context, s Source) http.Handler {
	s.APIMetrics = NewMetrics()
	next := newServer(stopping, s).handler()
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if stopping.Err() != nil {
			draining.errorf("the server stops; send new requests to another one").write(w, r)
			return
		}
		next.ServeHTTP(w, r)
	})
}

func newServer(stopping context.Context, s Source) *Server {
	server := &Server{source: s, metrics: s.APIMetrics, stopping: stopping}
	server.monitor = sync.OnceValues(server.newMonitor)
	return server
}

func (s *Server) newMonitor() (*overview.Monitor, error) {
	c, err := s.source.Client()
	if err != nil {
		return nil, err
	}
	return overview.New(s.stopping, c), nil
}

// handler serves the API and the dashboard. Their routes see paths without the base path. The outer mux sees whole
// paths, so that its redirects stay below the base path.
func (s *Server) handler() http.Handler {
	base, mux, calls := s.source.BasePath, http.NewServeMux(), s.calls()
	for _, pattern := range []string{"/v1/", "/docs", "/openapi.json", "/problems/"} {
		mux.Handle(base+pattern, http.StripPrefix(base, calls))
	}
	mux.Handle(base+"/", http.StripPrefix(base, s.pages()))
	return web.RestoreBasePath(base, mux)
}

// calls returns the handler of the API. It answers 404 while the API is off.
func (s *Server) calls() http.HandlerFunc {
	service := sync.OnceValue(func() *service { return newService(s) })
	return func(w http.ResponseWriter, r *http.Request) {
		if s.source.Guard.On() {
			service().ServeHTTP(w, r)
		} else {
			writeOff(w, r)
		}
	}
}

// Addr is the bound address.
func (s *Server) Addr() string { return s.listener.Addr().String() }

// Serve serves in the background until stop is called. stop waits for requests in
// flight. If the server ends for another reason, failed gets the error.
func (s *Server) Serve(failed func(error)) (stop func()) {
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := s.server.Serve(s.listener); !errors.Is(err, http.ErrServerClosed) {
			failed(err)
		}
	})
	return func() {
		ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
		defer cancel()
		if s.server.Shutdown(ctx) != nil {
			_ = s.server.Close()
		}
		serving.Wait()
	}
}

func routes(s Source) *http.ServeMux {
	mux := web.Health(s.Ready)
	mux.Handle("GET /metrics", promhttp.HandlerFor(s.Metrics, promhttp.HandlerOpts{
		MaxRequestsInFlight: 4, Timeout: 10 * time.Second,
	}))
	return mux
}

func onlyGet(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Allow", "GET, HEAD")
	wrongMethod.errorf("%s takes GET, not %.20s", r.URL.Path, r.Method).write(w, r)
}
