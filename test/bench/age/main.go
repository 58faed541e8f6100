// Age prepares a queue for the benchmarks that run in other processes: see package aged. It writes "{}" to a
// file when the queue is ready, and keeps the running jobs of that queue alive until it is killed.
package main

import (
	"context"
	"flag"
	"log"
	"os"

	"github.com/kelpiehq/kelpie/internal/lab/aged"
	"github.com/kelpiehq/kelpie/queue"
)

func main() {
	address := flag.String("address", "", "URL of Redis")
	name := flag.String("queue", "", "the queue")
	out := flag.String("out", "", "the file that says that the queue is ready")
	flag.Parse()
	rdb, err := queue.Open(*address)
	if err == nil {
		_, err = aged.Prepare(context.Background(), rdb, "kelpie", *name)
	}
	if err == nil {
		err = os.WriteFile(*out, []byte("{}"), 0o600)
	}
	if err != nil {
		log.Fatal(err)
	}
	select {}
}
