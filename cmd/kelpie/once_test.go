package main

import (
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rs/zerolog"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/databases"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/testkit"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

// None of these producers knows the definition.
func TestAKindWithOneAttemptRunsOnceFromEveryProducer(t *testing.T) {
	t.Parallel()
	url := redistest.Dedicated(t).URL()
	n := testkit.Must(node.New(node.Config{Redis: url, Gossip: "off", HTTP: "127.0.0.1:0", HTTPOpen: true, Log: zerolog.New(io.Discard)}))
	node.Handle(n, queue.Define[[]byte]("charge", queue.JobOptions{MaxAttempts: 1}), func(context.Context, *queue.Job[[]byte]) error {
		return errors.New("declined")
	})
	jobs := testkit.Must(n.Client())
	kelpie := func(stdin, args string) string {
		cmd := exec.Command("kelpie", strings.Fields(args)...)
		cmd.Env, cmd.Stdin = append(os.Environ(), "KELPIE_REDIS="+url), strings.NewReader(stdin)
		return string(testkit.Must(cmd.Output()))
	}

	file := filepath.Join(t.TempDir(), "shop.db")
	testkit.Check(t, os.WriteFile(file, nil, 0o600))
	shop := testkit.Must(databases.Open("sqlite://" + file))
	defer shop.DB.Close()
	testkit.Must(shop.DB.Exec(kelpie("", "outbox schema sqlite") + "INSERT INTO kelpie_outbox (kind, payload) VALUES ('charge', '{}')"))
	n.AddRelay(testkit.Must(outbox.NewRelay(shop.DB, outbox.Table{Dialect: outbox.SQLite}, jobs, outbox.RelayOptions{})))

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() { _ = n.Run(ctx) }) // the jobs show whether it has run
	defer running.Wait()
	defer stop()
	var nodes []nodestore.NodeInfo
	testkit.Eventually(t, "the node has an address", func() bool { nodes, _ = nodestore.Of(jobs).Nodes(ctx); return len(nodes) == 1 && nodes[0].HTTP != "" })

	kelpie("", "enqueue -k charge")
	kelpie("", "schedules set yearly --cron @yearly -k charge")
	kelpie("", "schedules run yearly")
	kelpie(`{"step":"pay","kind":"charge"}`, "flows start --file -")
	defer http.DefaultClient.CloseIdleConnections()
	testkit.Must(http.Post("http://"+nodes[0].HTTP+"/v1/queues/default/jobs", "application/json", strings.NewReader(`{"kind":"charge"}`))).Body.Close()

	var q queue.QueueInfo
	testkit.Eventually(t, "five jobs are dead", func() bool { q, _ = jobs.Queue(ctx, queue.DefaultQueue); return q.Dead == 5 })
	if q.Totals.Failed != 5 {
		t.Errorf("%+v, want five attempts", q.Totals)
	}
}
