package api

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/time/rate"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Nearly all requests to the API need the same checks: who is calling, whether the token is within its rate,
// whether it has the role and the queue, and whether the parameters are valid. A check that one handler forgot
// would be a security hole. So each route only declares what it needs, and call.run makes these checks before the
// handler is called. A handler must still check a queue that is not in the path, with call.mayUse. The other files
// of the package define the routes, by topic.

// route declares one call of the API. The router, the checks of a request, the OpenAPI document and /docs are all
// derived from it.
type route struct {
	pattern          string // the method and the path, as a pattern of http.ServeMux
	id, summary, doc string
	roles            []access.Role   // the caller needs one of them; with neither roles nor orAll, no token is needed
	orAll            [][]access.Role // alternatively, the caller has all roles of one of these sets
	params           []param         // in addition to the wildcards that pathParams describes
	body             any             // a value of the request body's type; nil if there is no body
	example          string          // an example of the request body
	emptyBody        string          // what an empty body stands for, if the route allows one; default {}
	maxBody          int64           // bytes; default input.MaxLine
	finishesLeases   bool            // an expired token may still call it, for the leases that it already holds
	isWaiter         bool            // its calls count against maxWaiters, and not against the token's rate
	answers          answers
	serve            func(*call) error // an error becomes the response, so return none after writing
}

// answers describes the possible answers of a route, by status. Each value is nil for no body, a value of the type
// that is sent as JSON, a media, or an either.
type answers map[int]any

// media describes a body that is not a single JSON value. name is its media type. item is a value of the type of
// its lines, or nil.
type media struct {
	name string
	item any
}

// either is a body that has one of several types.
type either []any

func needs(roles ...access.Role) []access.Role { return roles }

func allRoutes() []route {
	return slices.Concat(
		enqueueRoutes(),
		jobRoutes(),
		actionRoutes(),
		editRoutes(),
		queueRoutes(),
		groupRoutes(),
		nodeRoutes(),
		scheduleRoutes(),
		flowRoutes(),
		historyRoutes(),
		leaseRoutes(),
		savedRoutes(),
		outputRoutes(),
		eventRoutes(),
	)
}

// service is the API. The first request builds it, so that an unused API costs nothing.
type service struct {
	*Server
	mux      *http.ServeMux
	routes   []route
	schemas  schemas
	spec     *document
	origins  *http.CrossOriginProtection
	limiters sync.Map // limiterKey -> *rate.Limiter
	waiters  atomic.Int64
	ends     endHub
	excerpts excerpts
	paused   pausedLines
	polls    keyedPolls
}

// limiterKey identifies a rate limiter. Tokens with the same name and rate share it.
type limiterKey struct {
	name      string
	perSecond int
}

func newService(server *Server) *service {
	s := &service{Server: server, mux: http.NewServeMux(), routes: allRoutes(), schemas: schemas{}, origins: http.NewCrossOriginProtection()}
	s.spec = describe(s.routes, s.schemas)
	if base := s.source.BasePath; base != "" {
		s.spec.Servers = []map[string]string{{"url": base}}
	}
	for _, rt := range slices.Concat(s.routes, pageRoutes()) {
		s.mux.HandleFunc(rt.pattern, func(w http.ResponseWriter, r *http.Request) {
			c := &call{service: s, route: &rt, w: w, r: r, ctx: r.Context()}
			if err := c.run(); err != nil {
				c.fail(err)
			}
			s.metrics.requests.WithLabelValues(rt.pattern, strconv.Itoa(c.status)).Inc()
		})
	}
	return s
}

func (s *service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	h := w.Header()
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Cache-Control", "no-store")
	switch origin := s.allowedOrigin(r); {
	case origin != "":
		h.Set("Access-Control-Allow-Origin", origin)
		h.Set("Access-Control-Expose-Headers", "Location, Retry-After, Idempotency-Replayed, Kelpie-Waiting, Kelpie-Held-By, Kelpie-Other-Kinds")
		h.Set("Vary", "Origin")
		if r.Method == http.MethodOptions {
			h.Set("Access-Control-Allow-Methods", strings.Join(methods, ", "))
			h.Set("Access-Control-Allow-Headers", "Authorization, Content-Type, Idempotency-Key, Last-Event-ID, X-Request-Id, Traceparent, Tracestate")
			h.Set("Access-Control-Max-Age", "600")
			w.WriteHeader(http.StatusNoContent)
			return
		}
	case s.origins.Check(r) != nil:
		p := forbidden.errorf("a page of another origin sent this request")
		if !s.source.Guard.IsMounted() {
			p.Detail += "; --http-origins allows origins"
		}
		p.write(w, r)
		return
	}
	s.mux.ServeHTTP(w, r)
}

// allowedOrigin returns the value of Access-Control-Allow-Origin, or "".
func (s *service) allowedOrigin(r *http.Request) string {
	switch origin := r.Header.Get("Origin"); {
	case origin == "", slices.Contains(s.source.Origins, origin):
		return origin
	case slices.Contains(s.source.Origins, "*"):
		return "*"
	}
	return ""
}

var methods = []string{"GET", "POST", "PUT", "PATCH", "DELETE"}

// noRoute answers a request that no other route matches.
func noRoute(c *call) error {
	base := c.source.BasePath
	allowed := strings.Join(slices.DeleteFunc(slices.Clone(methods), func(method string) bool {
		_, pattern := c.mux.Handler(&http.Request{Method: method, URL: c.r.URL})
		return pattern == c.route.pattern
	}), ", ")
	if allowed == "" {
		return notFound.errorf("there is no route %.200s; %s/docs lists the routes", base+c.r.URL.Path, base)
	}
	c.w.Header().Set("Allow", allowed)
	return wrongMethod.errorf("%.200s takes %s, not %.20s", base+c.r.URL.Path, allowed, c.r.Method)
}

// run checks a request and serves it.
func (c *call) run() (err error) {
	if c.route.roles == nil && c.route.orAll == nil {
		if !c.source.Guard.HasTokens() { // an open API shows nothing to other machines
			if err := c.identify(); err != nil {
				return err
			}
		}
		return c.route.serve(c)
	}
	for _, check := range []func() error{c.identify, c.checkNode, c.limitRate, c.checkRole, c.checkParams} {
		if err := check(); err != nil {
			return err
		}
	}
	if name := c.queue(); name != "" {
		if err := c.mayUse(name); err != nil {
			return err
		}
	}
	if c.route.body == nil && c.r.ContentLength != 0 {
		if err := c.refuseBody(); err != nil {
			return err
		}
	}
	if c.r.Method != http.MethodGet && c.source.Outage != nil {
		if err := c.source.Outage(); err != nil {
			return err
		}
	}
	if c.client, err = c.source.Client(); err != nil {
		return err
	}
	if c.r.PathValue("id") != "" {
		reach := store.Reach{MayUse: c.caller.MayUse, OnFollow: func(queue string) { c.movedTo = queue }}
		c.client = queuecontrol.Private.WithReach(c.client, reach)
	}
	return c.route.serve(c)
}

func (c *call) identify() (err error) {
	c.caller, err = c.source.Guard.Identify(c.r)
	expiry, expired := errors.AsType[*access.ExpiredError](err)
	if expired && c.route.finishesLeases && expiry.Caller.Has(access.Work) {
		c.caller, c.expiry = expiry.Caller, expiry
		return nil
	}
	c.metrics.countToken(c.caller, err)
	switch {
	case errors.Is(err, access.ErrNoRole):
		return forbidden.errorf("%v", err)
	case errors.Is(err, access.ErrBadUser):
		return badUser.errorf("%v", err)
	case expired:
		return refuseExpired(expiry)
	case err != nil:
		return unauthorized.errorf(`%v; send the header "Authorization: Bearer klp_..." with a token from "kelpie token new"`, err)
	}
	return nil
}

func refuseExpired(expiry *access.ExpiredError) error {
	return unauthorized.errorf(`%v; "kelpie token new" makes a new one`, expiry)
}

// checkNode refuses the calls of pull workers if the API runs without a node, because only a node's session can
// hold their jobs.
func (c *call) checkNode() error {
	if c.source.Workers == nil && c.route.isForWorkers() {
		return noNode.errorf("this API is mounted in an application and leases no jobs. %s", noNode.advice)
	}
	return nil
}

// limitRate limits the requests a second of each token. The calls of pull workers are exempt, because a refused
// heartbeat or result would make a job run twice.
func (c *call) limitRate() error {
	if c.caller.Name == access.OpenName || c.caller.IsUser || c.route.isForWorkers() || c.route.isWaiter {
		return nil
	}
	key := limiterKey{c.caller.Name, cmp.Or(c.caller.Requests, access.DefaultRequests)}
	l, ok := c.limiters.Load(key)
	if !ok {
		l, _ = c.limiters.LoadOrStore(key, rate.NewLimiter(rate.Limit(key.perSecond), key.perSecond))
	}
	if !l.(*rate.Limiter).Allow() {
		return tooMany.errorf("token %s may send %d requests a second to a node; POST /v1/jobs takes many jobs in one request, "+
			"and requests=N at the end of its line in the token file sets another limit", key.name, key.perSecond)
	}
	return nil
}

func (c *call) checkRole() error {
	hasAll := func(set []access.Role) bool {
		return !slices.ContainsFunc(set, func(r access.Role) bool { return !c.caller.Has(r) })
	}
	if !slices.ContainsFunc(c.route.orAll, hasAll) && !slices.ContainsFunc(c.route.roles, c.caller.Has) {
		if c.route.roles == nil {
			return forbidden.errorf("%s lacks a role: it needs %s", c.caller.Label(), c.route.rolesText())
		}
		return forbidden.errorf("%s lacks the role %s", c.caller.Label(), c.route.rolesText())
	}
	return nil
}

func (rt *route) isForWorkers() bool { return len(rt.roles) > 0 && rt.roles[0] == access.Work }

func (rt *route) rolesText() string {
	sets := view.Map(rt.orAll, func(set []access.Role) string { return join(set, " and ") })
	switch {
	case rt.orAll == nil:
		return join(rt.roles, " or ")
	case rt.roles == nil:
		return strings.Join(sets, ", or ")
	}
	return join(rt.roles, " or ") + ", or both " + strings.Join(sets, ", or both ")
}

func (c *call) mayUse(queue string) error {
	if !c.caller.MayUse(queue) {
		return forbidden.errorf("token %s may not use queue %s", c.caller.Name, queue)
	}
	return nil
}

// hidden reports whether the caller must not learn of a queue.
func (c *call) hidden(queue string) bool { return !c.caller.MayUse(queue) }

// session returns the session id if the caller may see it, and "" otherwise. It is secret because anybody who knows
// a session can forge a lease.
func (c *call) session(id string) string {
	if c.caller.Has(access.Operate) && c.caller.Has(access.Read) {
		return id
	}
	return ""
}

func join[T any](values []T, separator string) string {
	return strings.Join(view.Map(values, func(v T) string { return fmt.Sprint(v) }), separator)
}

// Metrics are the metrics of the API, for the node to register.
type Metrics struct {
	streams  atomic.Int64
	requests *prometheus.CounterVec
	refused  prometheus.Counter
	lastUsed *prometheus.GaugeVec
}

// NewMetrics returns metrics for one Server.
func NewMetrics() *Metrics {
	return &Metrics{
		requests: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "kelpie_http_requests_total", Help: "Requests to the HTTP API that were answered. Status 499 means that the client left first.",
		}, []string{"route", "status"}),
		refused: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "kelpie_http_refused_tokens_total", Help: "Requests with a token that has expired or is not in the token file.",
		}),
		lastUsed: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "kelpie_http_token_last_used_timestamp_seconds", Help: "When this node last accepted the token.",
		}, []string{"token"}),
	}
}

// Collectors returns each metric.
func (m *Metrics) Collectors() []prometheus.Collector {
	return []prometheus.Collector{m.requests, m.refused, m.lastUsed, prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "kelpie_http_event_streams", Help: "Open streams of /v1/events.",
	}, func() float64 { return float64(m.streams.Load()) })}
}
