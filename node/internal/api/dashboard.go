package api

import (
	"errors"
	"net/http"
	"strings"
	"sync"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/node/internal/web"
)

// The dashboard shares the node's HTTP address with the API, and gets every path that the API does not use. It is
// handed in as Source.Dashboard, and built only when somebody first opens it. While the API is off, a browser still
// reaches the dashboard's handler, and other clients get a JSON error that says how to turn the API on.

// pages returns the handler of the dashboard.
func (s *Server) pages() http.HandlerFunc {
	pages := sync.OnceValue(func() http.Handler {
		return s.source.Dashboard(web.Source{
			Guard: s.source.Guard, Client: s.source.Client, Monitor: s.monitor, Stopping: s.stopping, Checked: s.metrics.countToken,
			Failed: func(route string, err error) { s.source.Failed(route, "", err) }, BasePath: s.source.BasePath,
		})
	})
	return func(w http.ResponseWriter, r *http.Request) {
		if s.source.Guard.On() || strings.Contains(r.Header.Get("Accept"), "text/html") || strings.Contains(r.URL.Path, "/static/") {
			pages().ServeHTTP(w, r)
		} else {
			writeOff(w, r)
		}
	}
}

func writeOff(w http.ResponseWriter, r *http.Request) {
	apiOff.errorf("This node has no tokens. %s", apiOff.advice).write(w, r)
}

// countToken records the result of a token check in the metrics: when a token was last used, or that one was
// refused.
func (m *Metrics) countToken(c *access.Caller, err error) {
	_, expired := errors.AsType[*access.ExpiredError](err)
	if err == nil && !c.IsUser {
		m.lastUsed.WithLabelValues(c.Name).SetToCurrentTime()
	} else if expired || errors.Is(err, access.ErrUnknownToken) {
		m.refused.Inc()
	}
}
