package dashboard

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync"
	"time"

	"golang.org/x/time/rate"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/node/internal/api"
	"github.com/kelpiehq/kelpie/node/internal/web"
	"github.com/kelpiehq/kelpie/queue"
)

// An application that already has an admin area and a login can show the dashboard there, without running a node in
// that process. It mounts a Handler in its own router, and tells Kelpie for each request who the user is and which
// roles the user has. Kelpie's tokens and login page are then not used.

// Role allows a user some pages, actions and calls of the API, for all queues. Roles are independent of each other,
// except that Operate includes Retry.
type Role string

// The roles. Every page needs Read.
const (
	Read    Role = "read"    // read everything but payloads
	Payload Role = "payload" // read payloads
	Retry   Role = "retry"   // retry dead jobs; run a schedule now, or again for a listed tick
	Operate Role = "operate" // change queues, jobs, nodes and schedules
	Enqueue Role = "enqueue" // enqueue jobs; in the API also read their state and result by id
	Cancel  Role = "cancel"  // in the API: cancel a job by its id
)

// User is the sender of a request. A user without roles may do nothing.
type User struct {
	Name  string // for the audit log; users of one name share their idempotency keys; default "unknown"
	Roles []Role
}

// MountOptions configures Mount.
type MountOptions struct {
	// BasePath is where browsers find the dashboard, such as "/admin/jobs". The router may strip
	// it from requests or leave it. The default is the root.
	BasePath string

	// Authorize returns the user of a request, as the application's login knows it. It is called
	// concurrently: for each request, and about twice a second for an open stream. It must not
	// read the body. Without it the handler allows nothing.
	Authorize func(*http.Request) User

	// Logger receives the causes of failed requests. The default is slog.Default().
	Logger *slog.Logger
}

// Handler serves the dashboard and the HTTP API in the server of an application.
type Handler struct {
	source api.Source
	open   context.Context // ends with Close
	close  func()

	mu       sync.Mutex
	byServer map[*http.Server]http.Handler
}

// requestKey is the context key of the original request, as the application passed it, so that Authorize sees the
// unchanged path.
type requestKey struct{}

// Mount returns a handler for the dashboard and the HTTP API of the client's namespace. It needs no node, and
// starts nothing before the first request. The caller remains responsible for closing the client.
//
// The handler refuses changes that a page of another origin sends, so the application's login may
// be a cookie. Its forms have no CSRF token. Its streams end when http.Server.Shutdown begins.
//
// The handler sets its own write deadlines. For that, a middleware that wraps the ResponseWriter
// needs the method Unwrap. With only Flush, streams and waits end after three quarters of the
// server's WriteTimeout, a longer action loses its answer, and POST /v1/jobs answers after its last
// job. With neither method, pages also update only every 2 s, and /v1/events answers 500.
func Mount(client *queue.Client, opts MountOptions) (*Handler, error) {
	if client == nil {
		return nil, errors.New("mount the dashboard: the client is nil")
	}
	base, err := web.ParseBasePath(opts.BasePath)
	if err != nil {
		return nil, fmt.Errorf("mount the dashboard: base path %q: %w", opts.BasePath, err)
	}
	log := cmp.Or(opts.Logger, slog.Default())
	var limits sync.Map // route -> *rate.Sometimes
	if opts.Authorize == nil {
		log.Warn("the Kelpie dashboard allows nothing, because MountOptions.Authorize is nil")
		opts.Authorize = func(*http.Request) User { return User{} }
	}
	h := &Handler{byServer: map[*http.Server]http.Handler{}}
	h.open, h.close = context.WithCancel(context.Background())
	h.source = api.Source{
		BasePath: base, Dashboard: New, Guard: access.ForApplication(opts.caller),
		Client:   func() (*queue.Client, error) { return client, nil },
		Draining: func() bool { return false },
		Failed: func(route, id string, err error) {
			limit, _ := limits.LoadOrStore(route, &rate.Sometimes{Interval: 10 * time.Second})
			limit.(*rate.Sometimes).Do(func() { log.Warn("a request to Kelpie failed", "route", route, "request_id", id, "error", err) })
		},
	}
	return h, nil
}

func (o MountOptions) caller(r *http.Request) access.Caller {
	u := o.Authorize(r.Context().Value(requestKey{}).(*http.Request))
	return access.Caller{
		Name:  jobdata.Shorten(cmp.Or(u.Name, "unknown"), 200),
		Roles: view.Map(u.Roles, func(r Role) access.Role { return access.Role(r) }),
	}
}

// ServeHTTP answers a request for the base path, or for a path below it.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	web.SuspendWriteTimeout(w)
	server, _ := r.Context().Value(http.ServerContextKey).(*http.Server)
	h.handlerFor(server).ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), requestKey{}, r)))
}

// handlerFor returns the handler for the requests of one http.Server. Each server gets its own, so that its
// shutdown does not end the streams of other servers.
func (h *Handler) handlerFor(server *http.Server) http.Handler {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byServer[server] == nil {
		stopping := h.open
		if server != nil {
			var stop func()
			stopping, stop = context.WithCancel(h.open)
			server.RegisterOnShutdown(stop)
		}
		h.byServer[server] = api.NewHandler(stopping, h.source)
	}
	return h.byServer[server]
}

// Close ends all streams and stops reading Redis. Later requests get 503. It does not wait, and
// may be called more than once.
func (h *Handler) Close() { h.close() }
