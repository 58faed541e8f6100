package web

import (
	"encoding/json"
	"net/http"
)

// Load balancers and Kubernetes probe a node over HTTP. /livez answers 200 as long as the process serves requests,
// even while Redis is down. /readyz answers 200 only while the node can take jobs, and otherwise 503 with the
// reason.

// Health returns a new mux that serves /livez and /readyz. ready returns nil if the node can take jobs, and
// otherwise the reason why it cannot.
func Health(ready func() error) *http.ServeMux {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /livez", func(w http.ResponseWriter, _ *http.Request) { answer(w, http.StatusOK, "ok", "") })
	mux.HandleFunc("GET /readyz", func(w http.ResponseWriter, _ *http.Request) {
		if err := ready(); err != nil {
			answer(w, http.StatusServiceUnavailable, "not ready", err.Error())
			return
		}
		answer(w, http.StatusOK, "ready", "")
	})
	return mux
}

func answer(w http.ResponseWriter, code int, status, reason string) {
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	w.Header().Set("Cache-Control", "no-store")
	w.WriteHeader(code)
	_ = json.NewEncoder(w).Encode(struct { // the client may be gone
		Status string `json:"status"`
		Reason string `json:"reason,omitempty"`
	}{status, reason})
}
