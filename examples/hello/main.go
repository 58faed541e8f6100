// Hello enqueues a job and runs it.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

var greet = queue.Define[string]("greet", queue.JobOptions{MaxAttempts: 5})

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	context.AfterFunc(ctx, stop) // a second Ctrl-C ends the process at once

	n, err := node.New(node.Config{Redis: os.Getenv("KELPIE_REDIS")})
	if err != nil {
		log.Fatal(err)
	}
	node.Handle(n, greet, func(ctx context.Context, j *queue.Job[string]) error {
		fmt.Println("Hello,", j.In)
		return nil // an error would retry the job
	})

	client, err := n.Client()
	if err != nil {
		log.Fatal(err)
	}
	if _, err := greet.Enqueue(ctx, client, "Ada"); err != nil {
		log.Fatal(err)
	}
	if err := n.Run(ctx); err != nil { // until Ctrl-C
		log.Fatal(err)
	}
}
