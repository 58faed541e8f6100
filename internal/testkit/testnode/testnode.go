// Package testnode runs real nodes for the tests of the HTTP API and the dashboard.
package testnode

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/internal/basics/access"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// Tokens writes a token file, and returns its path and the tokens by name: "all"; "mail", with all
// roles for that queue; and for each role one with its name. Those of alsoRead have the role read too.
func Tokens(t testing.TB, alsoRead ...access.Role) (file string, tokens map[string]string) {
	callers := []access.Caller{{Name: "all", Roles: access.Roles, Queues: []string{"*"}}, {Name: "mail", Roles: access.Roles, Queues: []string{"mail"}}}
	for _, role := range access.Roles {
		roles := []access.Role{role}
		if slices.Contains(alsoRead, role) {
			roles = append(roles, access.Read)
		}
		callers = append(callers, access.Caller{Name: string(role), Roles: roles, Queues: []string{"*"}})
	}
	file, tokens = filepath.Join(t.TempDir(), "tokens"), map[string]string{}
	var lines []byte
	for _, c := range callers {
		secret, line := access.NewToken(c)
		tokens[c.Name], lines = secret, fmt.Appendln(lines, line)
	}
	testkit.Check(t, os.WriteFile(file, lines, 0o600))
	return file, tokens
}

// Start runs a node for the queue default until the test ends, and returns its URL. cfg has its
// Redis, prefix, name and tokens, and jobs is a client of that namespace. stop drains and ends it.
//
// The kind echo returns its payload as its result, fail dies with it as its error, and hold runs
// until it is stopped.
func Start(t testing.TB, jobs *queue.Client, cfg node.Config, changes ...func(*node.Config)) (url string, stop func() error) {
	t.Helper()
	cfg.Gossip, cfg.HTTP, cfg.Log = "off", "127.0.0.1:0", zerolog.New(testkit.Log(t, cfg.Name))
	cfg.Lease, cfg.DrainTimeout = time.Minute, 100*time.Millisecond
	for _, change := range changes {
		change(&cfg)
	}
	n := testkit.Must(node.New(cfg))
	type job = *queue.Job[[]byte]
	node.Handle(n, queue.Define[[]byte]("echo"), func(_ context.Context, j job) error { return j.Result(j.In) })
	node.Handle(n, queue.Define[[]byte]("fail"), func(_ context.Context, j job) error { return queue.Discard(errors.New(string(j.In))) })
	node.Handle(n, queue.Define[[]byte]("hold"), func(ctx context.Context, _ job) error { <-ctx.Done(); return ctx.Err() })
	ctx, cancel := context.WithCancel(context.Background())
	ended := make(chan error, 1)
	go func() { ended <- n.Run(ctx) }()
	stop = sync.OnceValue(func() error { cancel(); return <-ended })
	t.Cleanup(func() { _ = stop() })
	testkit.Eventually(t, "the node has an address", func() bool {
		nodes, _ := nodestore.Of(jobs).Nodes(ctx)
		for _, n := range nodes {
			if n.Name == cfg.Name && n.HTTP != "" {
				url = "http://" + n.HTTP
			}
		}
		return url != ""
	})
	return url, stop
}
