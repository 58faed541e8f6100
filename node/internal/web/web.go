// Package web has what the HTTP API and the dashboard share: the base path, and long answers in
// a server whose middleware and time limits belong to an application.
package web

import (
	"context"
	"errors"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/queue"
)

// Source provides the data of the dashboard. Its functions return the same value each time.
type Source struct {
	Guard    *access.Guard
	Client   func() (*queue.Client, error)
	Monitor  func() (*overview.Monitor, error)
	Stopping context.Context               // ends when the server begins to stop
	Failed   func(route string, err error) // receives the cause of each 5xx answer
	Checked  func(*access.Caller, error)   // receives the result of each check of a token
	BasePath string                        // the prefix of all links; the paths of requests arrive without it
}

// plainPath needs no escapes in a URL, a cookie or a pattern of http.ServeMux.
var plainPath = regexp.MustCompile(`^(/[A-Za-z0-9._~-]+)+$`)

// ParseBasePath checks a base path, and returns it without a slash at its end. The root is "".
func ParseBasePath(s string) (string, error) {
	if s = strings.TrimSuffix(s, "/"); s != "" && (!plainPath.MatchString(s) || path.Clean(s) != s) {
		return "", errors.New("must be a path like /admin/jobs, with A-Z a-z 0-9 . _ ~ - between its slashes")
	}
	return s, nil
}

// RestoreBasePath gives next only paths below base. It adds what a router or a proxy has stripped.
func RestoreBasePath(base string, next http.Handler) http.Handler {
	if base == "" {
		return next
	}
	isBelow := func(u *url.URL) bool { return strings.HasPrefix(u.EscapedPath()+"/", base+"/") }
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		u := *r.URL
		// Routers leave RequestURI alone. Only it tells whether /jobs is a base path or a page below one.
		if sent, err := url.ParseRequestURI(r.RequestURI); err == nil && isBelow(sent) && strings.HasSuffix(sent.Path, u.Path) {
			u.Path, u.RawPath = sent.Path, sent.RawPath
		} else if !isBelow(&u) {
			u.Path, u.RawPath = base+"/"+strings.TrimPrefix(u.Path, "/"), base+"/"+strings.TrimPrefix(u.EscapedPath(), "/")
		}
		if u.Path == base { // a redirect would loop with a router that removes the last slash
			u.Path += "/"
		}
		r = r.WithContext(r.Context())
		r.URL = &u
		next.ServeHTTP(w, r)
	})
}

// ErrNoFlush says why a stream cannot work.
var ErrNoFlush = errors.New("a middleware hides Flush, which events need: give its ResponseWriter the method Unwrap() http.ResponseWriter")

// CanFlush reports whether http.ResponseController can flush w. It sends nothing.
func CanFlush(w http.ResponseWriter) bool {
	switch w := w.(type) {
	case http.Flusher, interface{ FlushError() error }:
		return true
	case interface{ Unwrap() http.ResponseWriter }:
		return CanFlush(w.Unwrap())
	}
	return false
}

// SuspendWriteTimeout removes the write deadline until the next write sets its own. HTTP/2 cannot
// renew a deadline that has passed. It reports false if a middleware hides the deadline.
func SuspendWriteTimeout(w http.ResponseWriter) bool {
	return http.NewResponseController(w).SetWriteDeadline(time.Time{}) == nil
}

// checkUserAfter ends the stream of a person, so that the proxy of the single sign-on checks the login again.
const checkUserAfter = 5 * time.Minute

// UntilStop returns a context for a long wait or a stream. It ends when the client leaves or the
// server stops, and before a write timeout that cannot be moved. Call end before the handler returns.
func UntilStop(stopping context.Context, w http.ResponseWriter, r *http.Request) (ctx context.Context, end func()) {
	var cancel func()
	if s, ok := r.Context().Value(http.ServerContextKey).(*http.Server); ok && s.WriteTimeout > 0 && !SuspendWriteTimeout(w) {
		ctx, cancel = context.WithTimeout(r.Context(), s.WriteTimeout*3/4)
	} else if access.NamesUser(r) {
		ctx, cancel = context.WithTimeout(r.Context(), checkUserAfter)
	} else {
		ctx, cancel = context.WithCancel(r.Context())
	}
	forget := OnStop(stopping, func() {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(time.Second)) // for a client that reads nothing
		cancel()
	})
	return ctx, func() { forget(); cancel() }
}

// OnStop is context.AfterFunc, but forget waits for a running f. So f may use a ResponseWriter:
// one of HTTP/2 panics after its handler has returned. Call forget once.
func OnStop(stopping context.Context, f func()) (forget func()) {
	done := make(chan struct{})
	stop := context.AfterFunc(stopping, func() { defer close(done); f() })
	return func() {
		if !stop() {
			<-done
		}
	}
}
