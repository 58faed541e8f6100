package api

import (
	"errors"
	"net/http"
	"strings"
	"sync"

	"github.com/kelpiehq/kelpie/internal/access"
	"github.com/kelpiehq/kelpie/node/dashboard"
)

// mountDashboard gives the dashboard all other paths. The first request builds it.
func (s *Server) mountDashboard(mux *http.ServeMux) {
	pages := sync.OnceValue(func() http.Handler {
		return dashboard.New(dashboard.Source{
			Guard: s.source.Guard, Client: s.source.Client, Monitor: s.monitor, Stopping: s.stopping, Checked: s.metrics.countToken,
			Failed: func(route string, err error) { s.source.Failed(route, "", err) },
		})
	})
	mux.HandleFunc("/", func(w http.ResponseWriter, r *http.Request) {
		switch path := r.URL.Path; {
		case path == "/livez", path == "/readyz", path == "/metrics":
			w.Header().Set("Allow", "GET, HEAD")
			wrongMethod.errorf("%s takes GET, not %.20s", path, r.Method).write(w, r)
		case s.source.Guard.On(), strings.Contains(r.Header.Get("Accept"), "text/html"), strings.HasPrefix(path, "/static/"):
			pages().ServeHTTP(w, r)
		default:
			writeOff(w, r)
		}
	})
}

func writeOff(w http.ResponseWriter, r *http.Request) {
	apiOff.errorf("This node has no tokens. %s", apiOff.advice).write(w, r)
}

// countToken records the result of the check of a token.
func (m *Metrics) countToken(c *access.Caller, err error) {
	if err == nil {
		m.lastUsed.WithLabelValues(c.Name).SetToCurrentTime()
	} else if errors.Is(err, access.ErrUnknownToken) {
		m.refused.Inc()
	}
}
