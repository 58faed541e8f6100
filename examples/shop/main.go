// Shop is a web application with background jobs. It stores an order and the job for its invoice in
// one transaction, and a node in the same process sends the invoice. Copy this folder to start
// your own.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/redis/go-redis/v9"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
	"github.com/kelpiehq/kelpie/queue/outbox"
)

type settings struct{ redis, db, listen, gossip, password string }

func main() {
	s := settings{password: os.Getenv("SHOP_PASSWORD")}
	flag.StringVar(&s.redis, "redis", "", "address of Redis (default $KELPIE_REDIS, the credential kelpie.redis, or redis://127.0.0.1:6379)")
	flag.StringVar(&s.db, "db", "shop.db", "SQLite file of the orders")
	flag.StringVar(&s.listen, "listen", "127.0.0.1:8080", "address of the web server")
	flag.StringVar(&s.gossip, "gossip", "", "address for the gossip between nodes, or off")
	flag.Parse()
	s.redis = cmp.Or(s.redis, os.Getenv("KELPIE_REDIS"), credential("kelpie.redis"), "redis://127.0.0.1:6379")
	redis.SetLogger(redisLog{})

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	defer stop()
	context.AfterFunc(ctx, stop) // a second signal ends the process at once
	if err := run(ctx, s); err != nil {
		slog.Error("the shop has failed", "error", err)
		os.Exit(1)
	}
}

// credential returns a secret that systemd has loaded for this service, or "".
func credential(name string) string {
	text, _ := os.ReadFile(os.Getenv("CREDENTIALS_DIRECTORY") + "/" + name) // it is missing outside of systemd
	return strings.TrimSpace(string(text))
}

// redisLog passes the messages of go-redis to slog. It prints them to stderr otherwise.
type redisLog struct{}

func (redisLog) Printf(ctx context.Context, format string, args ...any) {
	slog.DebugContext(ctx, fmt.Sprintf(format, args...))
}

// run serves requests and runs jobs until ctx ends or one of the two fails. It lets both finish.
func run(ctx context.Context, s settings) error {
	if s.password == "" {
		return errors.New("set SHOP_PASSWORD to the password of the user admin")
	}

	// The web server has its own client, because its last requests may outlast the node.
	rdb, err := queue.Open(s.redis)
	if err != nil {
		return err
	}
	defer rdb.Close()
	client, err := queue.New(rdb, queue.Options{})
	if err != nil {
		return err
	}
	defer client.Close()

	orders, err := openOrders(ctx, s.db, client)
	if err != nil {
		return err
	}
	defer orders.Close()

	n, err := newNode(s, orders.relay, Biller{Send: orders.Invoice})
	if err != nil {
		return err
	}
	routes, err := newRoutes(client, orders, n.Health(), s.password)
	if err != nil {
		return err
	}
	// The port is open before the node tells systemd that the shop is ready.
	listener, err := net.Listen("tcp", s.listen)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	ended := make(chan error)
	go func() { ended <- n.Run(ctx) }()
	go func() { ended <- serve(ctx, listener, routes) }()
	err = <-ended
	stop()
	return errors.Join(err, <-ended)
}

// newNode returns a node that relays and runs the jobs of the shop.
func newNode(s settings, relay *outbox.Relay, b Biller) (*node.Node, error) {
	n, err := node.New(node.Config{
		Redis:      s.redis,
		Instance:   "shop",
		Systemd:    true,
		Gossip:     s.gossip,
		Workers:    20,
		Queues:     []node.Queue{{Name: "mail"}},
		Middleware: []queue.Middleware{logAttempt},
		OnError:    reportFailure,
		Registerer: prometheus.DefaultRegisterer,
	})
	if err != nil {
		return nil, err
	}
	n.AddRelay(relay)
	node.Handle(n, SendInvoice, b.Handle)
	return n, nil
}

// serve answers requests until ctx ends, and then lets the open ones finish.
func serve(ctx context.Context, listener net.Listener, routes http.Handler) (err error) {
	slog.Info("listening", "url", "http://"+listener.Addr().String())
	server := &http.Server{Handler: routes, ReadHeaderTimeout: 10 * time.Second}
	failed := make(chan error, 1)
	go func() { failed <- server.Serve(listener) }()
	select {
	case err = <-failed:
	case <-ctx.Done():
	}
	grace, cancel := context.WithTimeout(context.Background(), 25*time.Second)
	defer cancel()
	return cmp.Or(err, server.Shutdown(grace))
}
