// Command service is an HTTP server that runs its own jobs.
package main

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

type Welcome struct{ Email string }

var SendWelcome = queue.Define[Welcome]("email.welcome")

// tuneRedis adds what the address does not have. The client and the node both use it.
func tuneRedis(o *redis.Options) {
	o.Password = cmp.Or(os.Getenv("REDIS_PASSWORD"), o.Password)
	if os.Getenv("REDIS_TLS") != "" {
		o.TLSConfig = &tls.Config{MinVersion: tls.VersionTLS13}
	}
}

func main() {
	logger := slog.New(slog.NewJSONHandler(os.Stderr, nil))
	if err := run(logger); err != nil {
		logger.Error("the service has failed", "error", err)
		os.Exit(1)
	}
}

func run(logger *slog.Logger) error {
	ctx, stopSignals := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stopSignals()
	address := os.Getenv("REDIS_URL") // such as redis://127.0.0.1:6379

	rdb, err := queue.Open(address, tuneRedis)
	if err != nil {
		return err
	}
	defer rdb.Close()
	client, err := queue.New(rdb, queue.Options{})
	if err != nil {
		return err
	}
	defer client.Close()

	n, err := node.New(node.Config{Redis: address, TuneRedis: tuneRedis, Logger: logger})
	if err != nil {
		return err
	}
	node.Handle(n, SendWelcome, func(ctx context.Context, job *queue.Job[Welcome]) error {
		logger.InfoContext(ctx, "welcome", "email", job.In.Email)
		return nil
	})
	starting, cancel := context.WithTimeout(ctx, 15*time.Second)
	defer cancel()
	if err := n.Start(starting); err != nil {
		return err
	}

	routes := http.NewServeMux()
	routes.HandleFunc("POST /signup", func(w http.ResponseWriter, r *http.Request) {
		if _, err := SendWelcome.Enqueue(r.Context(), client, Welcome{r.FormValue("email")}); err != nil {
			http.Error(w, "try again later", http.StatusServiceUnavailable)
		}
	})
	server := &http.Server{Addr: cmp.Or(os.Getenv("LISTEN"), "127.0.0.1:8080"), Handler: routes}

	// Run until a signal comes, or until the server or the node fails.
	failed := make(chan error, 2)
	go func() { failed <- server.ListenAndServe() }()
	go func() { failed <- n.Wait() }()
	select {
	case <-ctx.Done():
	case err = <-failed:
	}
	stopSignals() // a second signal now ends the process at once

	// The signal has cancelled ctx, so the shutdown needs a context of its own.
	stopping, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	return errors.Join(err, server.Shutdown(stopping), n.Stop(stopping))
}
