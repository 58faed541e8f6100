package demo

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/node/dashboard"
	"github.com/kelpiehq/kelpie/queue"
)

// serveDashboard serves Kelpie's web dashboard on l until ctx ends, so that the user can watch the demo in a
// browser. Normally a node serves the dashboard. But the demo may kill any node, which would break the page just
// when it becomes interesting. So the demo's own process serves it, and reads the data from Redis.
func (d *demo) serveDashboard(ctx context.Context, l net.Listener) error {
	guard, err := access.New(access.Options{Open: true})
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("/", dashboard.New(dashboard.Source{
		Guard: guard, Stopping: ctx,
		Client:  func() (*queue.Client, error) { return d.jobs, nil },
		Monitor: sync.OnceValues(func() (*overview.Monitor, error) { return overview.New(ctx, d.jobs), nil }),
		Failed:  func(route string, err error) { d.events.add("dashboard: %s: %v", route, err) },
		Checked: func(*access.Caller, error) {},
	}))
	mux.HandleFunc("/docs", d.redirectToNode)
	server := &http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}
	context.AfterFunc(ctx, func() { _ = server.Close() })
	if err := server.Serve(l); ctx.Err() == nil {
		return err
	}
	return nil
}

// redirectToNode sends a request for the API's documentation to a live node, because only nodes serve the API.
func (d *demo) redirectToNode(w http.ResponseWriter, r *http.Request) {
	state, _ := d.observer.latest()
	for _, n := range state.nodes {
		if n.HTTP != "" && d.cluster.has(n.Name) {
			http.Redirect(w, r, "http://"+n.HTTP+r.URL.Path, http.StatusFound)
			return
		}
	}
	http.Error(w, "No node has started yet.", http.StatusServiceUnavailable)
}
