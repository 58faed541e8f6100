package node

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestHealthFollowsTheNodeFromBeforeRunToAfterIt(t *testing.T) {
	t.Parallel()
	h := newTestCluster(t)
	n, err := New(h.config("n1"))
	if err != nil {
		t.Fatal(err)
	}
	health := n.Health()
	answers := func(path string, code int, text string) bool {
		w := httptest.NewRecorder()
		health.ServeHTTP(w, httptest.NewRequest(http.MethodGet, path, nil))
		return w.Code == code && strings.Contains(w.Body.String(), text)
	}
	if !answers("/livez", 200, `"ok"`) || !answers("/readyz", 503, "not started yet") || !answers("/metrics", 404, "") {
		t.Error("wrong answers before Run")
	}
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	eventually(t, patience, "it is ready", func() bool { return answers("/readyz", 200, `"ready"`) })
	stop()
	if err := <-ended; err != nil {
		t.Error(err)
	}
	if !answers("/livez", 200, `"ok"`) || !answers("/readyz", 503, "stopped") {
		t.Error("wrong answers after Run")
	}
}
