// Hookd is a service with several releases, for the tests of deploys. The name of its executable chooses the
// release, so that one build serves for all: see releases.go. A test appends that name to each copy of the file,
// because Kelpie tells releases apart by a checksum.
//
// POST /events/NAME enqueues a job, after a delay if the query has one. The handler writes the line "ran CUSTOMER
// EVENT" to its output. It takes the flags of the shop, so that it can run in the shop's unit.
package main

import (
	"cmp"
	"context"
	"flag"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

func must[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func main() {
	listen := flag.String("listen", "", "address of the web server")
	flag.String("db", "", "ignored")
	flag.Parse()
	credential, _ := os.ReadFile(os.Getenv("CREDENTIALS_DIRECTORY") + "/kelpie.redis")
	address := cmp.Or(os.Getenv("KELPIE_REDIS"), strings.TrimSpace(string(credential)))
	name := filepath.Base(must(os.Executable()))
	if releases[name] == nil {
		log.Fatalf("there is no release %s", name)
	}
	n := must(node.New(node.Config{Redis: address, Instance: "shop", Systemd: true, Gossip: os.Getenv("KELPIE_GOSSIP")}))
	request, client := releases[name](n), must(queue.New(must(queue.Open(address)), queue.Options{}))
	http.Handle("GET /livez", n.Health())
	http.Handle("GET /readyz", n.Health())
	http.HandleFunc("POST /events/{name}", func(w http.ResponseWriter, r *http.Request) {
		job := must(request(r.PathValue("name")))
		job.Delay, _ = time.ParseDuration(r.FormValue("delay"))
		if _, err := client.Enqueue(r.Context(), job); err != nil {
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	})
	listener := must(net.Listen("tcp", *listen))
	go func() { log.Fatal(http.Serve(listener, nil)) }()
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	must(0, n.Run(ctx))
}

// deliver does the work of a job. It takes a moment, so that faults can hit it.
func deliver(customer, event string) error {
	time.Sleep(200 * time.Millisecond)
	output := os.Stdout
	if dir := os.Getenv("KELPIE_CHAOS_DIR"); dir != "" {
		output = must(os.OpenFile(filepath.Join(dir, "ran"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600))
		defer output.Close()
	}
	_, err := fmt.Fprintf(output, "ran %s %s\n", cmp.Or(customer, "EMPTY"), cmp.Or(event, "EMPTY"))
	return err
}
