// Package api serves a node's HTTP: /livez (the process runs), /readyz (it takes
// jobs: Redis answers, it is registered and not draining) and /metrics for
// Prometheus. These need no token: bind them to loopback or to a private network.
// Neither health check depends on gossip. /livez does not depend on Redis, so a
// Redis outage does not make an orchestrator restart the nodes.
//
// With a certificate, one port serves both TLS and plain HTTP; see docs/production/access.md.
//
// With tokens it also serves the HTTP API under /v1/; see docs/reference/http.md. To add a call, add
// a route. Its checks, its OpenAPI description and the tests of its failures follow from that.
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

// Source provides the data of a Server.
type Source struct {
	Ready   func() error // nil, or why the node takes no jobs now
	Metrics prometheus.Gatherer
	TLS     *tls.Config // nil: only plain HTTP
	Log     *log.Logger // for failed handshakes and panics; nil: that of package log

	// The other fields are for the node, and may change with any release. Without a Guard the API is off.
	Guard      *access.Guard
	BasePath   string // of the API and the dashboard, without a slash at its end
	Dashboard  func(web.Source) http.Handler
	Origins    []string                      // whose pages may call the API
	Client     func() (*queue.Client, error) // returns the same client each time
	Draining   func() bool
	Outage     func() error // says why a change would only wait for Redis in vain; may be nil
	Workers    pull.Service // nil: there is no node
	APIMetrics *Metrics
	Failed     func(route, requestID string, err error) // receives the cause of each 5xx answer
}

// Server serves HTTP on one address.
type Server struct {
	listener net.Listener
	server   *http.Server
	source   Source
	metrics  *Metrics
	monitor  func() (*overview.Monitor, error) // the first call makes it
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

// NewHandler returns the API and the dashboard without health and metrics. It works until stopping
// ends. It is a part of dashboard.Mount, and may change with any release.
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

// handler serves the API and the dashboard. Their routes get paths without the base path. This
// mux sees whole paths, so that its redirects stay below the base path.
func (s *Server) handler() http.Handler {
	base, mux, calls := s.source.BasePath, http.NewServeMux(), s.calls()
	for _, pattern := range []string{"/v1/", "/docs", "/openapi.json", "/problems/"} {
		mux.Handle(base+pattern, http.StripPrefix(base, calls))
	}
	mux.Handle(base+"/", http.StripPrefix(base, s.pages()))
	return web.RestoreBasePath(base, mux)
}

// calls serves the API. It answers 404 while that is off.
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
