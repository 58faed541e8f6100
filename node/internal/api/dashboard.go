package api

import (
	"errors"
	"net/http"
	"strings"
	"sync"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/node/internal/web"
)

// pages serves the dashboard. The first request builds it.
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

// countToken records the result of the check of a token.
func (m *Metrics) countToken(c *access.Caller, err error) {
	_, expired := errors.AsType[*access.ExpiredError](err)
	if err == nil && !c.IsUser {
		m.lastUsed.WithLabelValues(c.Name).SetToCurrentTime()
	} else if expired || errors.Is(err, access.ErrUnknownToken) {
		m.refused.Inc()
	}
}
