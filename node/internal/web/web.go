// Package web contains the HTTP helpers that the API and the dashboard share. An application can mount both in its
// own server, whose router, middleware and timeouts Kelpie does not control. The helpers make them work there: they
// handle a base path such as /admin/jobs, and keep long polls and event streams open until the client leaves or the
// server stops.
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

// plainPath matches a path that needs no escapes in a URL, a cookie or a pattern of http.ServeMux.
var plainPath = regexp.MustCompile(`^(/[A-Za-z0-9._~-]+)+$`)

// ParseBasePath checks a base path, and returns it without a slash at its end. The root is "".
func ParseBasePath(s string) (string, error) {
	if s = strings.TrimSuffix(s, "/"); s != "" && (!plainPath.MatchString(s) || path.Clean(s) != s) {
		return "", errors.New("must be a path like /admin/jobs, with A-Z a-z 0-9 . _ ~ - between its slashes")
	}
	return s, nil
}

// RestoreBasePath returns a handler that passes each request to next with a path below base. If a router or a proxy
// has stripped base from the path, the handler adds it again.
func RestoreBasePath(base string, next http.Handler) http.Handler {
	if base == "" {
		return next
	}
	isBelow := func(u *url.URL) bool { return strings.HasPrefix(u.EscapedPath()+"/", base+"/") }
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		u := *r.URL
		// Routers do not change RequestURI. Only RequestURI tells whether the path /jobs is the base path, or a
		// page below a base path that was stripped.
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

// ErrNoFlush is the error for an event stream whose ResponseWriter cannot be flushed.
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

// SuspendWriteTimeout removes the write deadline until the next write sets a new one. Call it before a long wait,
// because HTTP/2 cannot renew a deadline that has passed. It returns false if a middleware prevents changing the
// deadline.
func SuspendWriteTimeout(w http.ResponseWriter) bool {
	return http.NewResponseController(w).SetWriteDeadline(time.Time{}) == nil
}

// checkUserAfter is the longest time for which a logged-in person's stream stays open. The browser then has to
// reconnect, so that the proxy of the single sign-on checks the login again.
const checkUserAfter = 5 * time.Minute

// UntilStop returns a context for a long wait or a stream. The context ends when the client leaves or the server
// stops. If the server has a write timeout that cannot be removed, the context also ends in time before that
// timeout. Call end before the handler returns.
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
		// The deadline ends a write to a client that reads nothing.
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(time.Second))
		cancel()
	})
	return ctx, func() { forget(); cancel() }
}

// OnStop is like context.AfterFunc, but forget waits for f if f is running. So f may use a ResponseWriter, which
// with HTTP/2 panics if it is used after its handler has returned. Call forget only once.
func OnStop(stopping context.Context, f func()) (forget func()) {
	done := make(chan struct{})
	stop := context.AfterFunc(stopping, func() { defer close(done); f() })
	return func() {
		if !stop() {
			<-done
		}
	}
}
