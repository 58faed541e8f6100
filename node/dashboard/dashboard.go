// Package dashboard serves the web pages on which operators watch and repair queues, jobs and nodes; see
// docs/reference/dashboard.md. Each node serves them at its HTTP address. [Mount] serves them, together
// with the HTTP API, in the server of an application.
//
// The server renders all pages. A page consists of a route, a function and a file in templates. The
// pages work without JavaScript, and the script static/kelpie.js only adds comfort:
//
//   - After each server-sent event it fetches the page again, and updates the elements that have an id
//     and data-live. An open page is thus rendered very often. So it should read the Monitor's snapshot
//     or its cache, and not Redis itself.
//   - It sends each POST form itself, and shows a confirmation or an error in a dialog. Without the
//     script, these are pages of their own.
//   - It checks the JSON of a payload while the user types. The server checks it again.
//
// The POST form of each action contains a random field "once", usually from {{once}}, so that it acts only once
// even if it is sent twice: see once.go.
//
// Addresses in Go code do not include the base path. Templates add it with {{base}}, and redirect adds it too.
package dashboard

import (
	"crypto/rand"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/redis/sentinel"
	"github.com/kelpiehq/kelpie/node/internal/web"
)

// Source is what New needs from its server.
//
// It has:
//
//	Guard    *access.Guard
//	Client   func() (*queue.Client, error)
//	Monitor  func() (*overview.Monitor, error)
//	Stopping context.Context               // ends when the server begins to stop
//	Failed   func(route string, err error) // receives the cause of each 5xx answer
//	Checked  func(*access.Caller, error)   // receives the result of each check of a token
//	BasePath string                        // the prefix of all links; the paths of requests arrive without it
type Source = web.Source

// route is a page or an action.
type route struct {
	pattern string               // as for http.ServeMux; the caller must be allowed to use its {queue}
	role    access.Role          // needed in addition to read; public means that no token is needed
	serve   func(*request) error // an error becomes an error page, so return none after writing
}

const public access.Role = ""

func allRoutes() []route {
	return slices.Concat(
		overviewRoutes(),
		queueRoutes(),
		groupRoutes(),
		jobRoutes(),
		jobFormRoutes(),
		nodeRoutes(),
		scheduleRoutes(),
		flowRoutes(),
		frameRoutes(),
	)
}

func frameRoutes() []route {
	return []route{
		{"GET /static/{file}", public, serveStatic},
		{"GET /events", access.Read, serveEvents},
		{"/", public, func(r *request) error {
			return fail(http.StatusNotFound, "There is no page %.200s.", r.base+r.URL.Path)
		}},
	}
}

const contentPolicy = "default-src 'none'; style-src 'self'; script-src 'self'; connect-src 'self'; " +
	"img-src 'self'; form-action 'self'; frame-ancestors 'none'; base-uri 'none'"

type dashboard struct {
	source  Source
	origins http.CrossOriginProtection
	streams atomic.Int64
	forms   sentForms
	logouts *logouts
	noFlush sync.Once // logs only once that a stream cannot be flushed
}

// New returns the handler of all pages. It starts no goroutine. It exists for the node, and may change with any
// release. Applications use Mount.
func New(s Source) http.Handler {
	d := &dashboard{source: s, forms: sentForms{mark: rand.Text()}, logouts: newLogouts(s)}
	if s.BasePath != "" || s.Guard.IsMounted() {
		return d.handler(s.BasePath)
	}
	moved := http.NewServeMux() // it cleans whole paths, so that its redirects stay below the base
	moved.Handle(loopbackBase+"/", http.StripPrefix(loopbackBase, d.handler(loopbackBase)))
	return d.moveOnLoopback(d.handler(""), moved)
}

// handler serves the pages, with links that begin with base. The paths of its requests must already be stripped of
// base.
func (d *dashboard) handler(base string) http.Handler {
	mux, routes := http.NewServeMux(), allRoutes()
	if !d.source.Guard.IsMounted() {
		routes = append(routes, loginRoutes()...)
	}
	for _, rt := range routes {
		mux.HandleFunc(rt.pattern, func(w http.ResponseWriter, in *http.Request) {
			h := w.Header()
			h.Set("Content-Security-Policy", contentPolicy)
			h.Set("X-Content-Type-Options", "nosniff")
			h.Set("Referrer-Policy", "same-origin")
			h.Set("Cache-Control", "no-store")
			r := &request{Request: in, dashboard: d, base: base, w: w, ctx: in.Context(), zone: zoneOf(in)}
			if in.Method == http.MethodGet {
				r.ctx = sentinel.Unconfirmed(r.ctx)
			}
			r.deleteTokenCookies()
			if err := r.run(rt); err != nil {
				r.showError(err)
			}
		})
	}
	return mux
}
