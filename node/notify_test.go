package node

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/chaos/redistest"
	"github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/queue"
)

func TestNotificationsNeedNoWorkerAndKeepNoAnswer(t *testing.T) {
	t.Parallel()
	var got atomic.Value
	receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, _ := io.ReadAll(r.Body); r.Header.Get("Webhook-Id") == "test" {
			got.Store(r.URL.Path + " " + string(body))
		}
		_, _ = io.WriteString(w, `{"url":"`+r.URL.Path+`"}`)
	}))
	defer receiver.Close()
	n, err := New(Config{Redis: redistest.URL(t), Prefix: redistest.Prefix(t), Gossip: "off", Workers: NoWorkers,
		Notify: receiver.URL + "/secret", Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	c, err := n.Client()
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- n.Run(ctx) }()
	defer func() {
		if stop(); <-ended != nil {
			t.Error("the node did not stop well")
		}
	}()
	options := queue.JobOptions{Queue: notifier.Queue, ID: "test", Retention: time.Hour}
	if _, err := c.Enqueue(ctx, queue.Request{Kind: "kelpie.notify", Payload: []byte(`{"text":"hi"}`), JobOptions: options}); err != nil {
		t.Fatal(err)
	}
	var job queue.Record
	redistest.Eventually(t, "the job completes", func() bool {
		job, _ = c.Job(ctx, notifier.Queue, "test")
		return job.State == queue.Completed
	})
	if got.Load() != `/secret {"text":"hi"}` || job.Result != nil {
		t.Errorf("the receiver got %v, and the job has the result %q", got.Load(), job.Result)
	}
}
