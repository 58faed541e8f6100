package main

import (
	"context"
	"errors"
	"os"
	"os/signal"
	"syscall"

	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/queue"
)

// goNodeProgram is the name under which this test binary runs mainOfGoNode.
const goNodeProgram = "gonode"

// mainOfGoNode is an application that runs a node and sets no logger. Its jobs of the kind "fail" fail.
func mainOfGoNode() {
	n, err := node.New(node.Config{Redis: os.Getenv("KELPIE_REDIS"), Gossip: "off"})
	if err != nil {
		panic(err)
	}
	node.Handle(n, queue.Define[struct{}]("fail"), func(context.Context, *queue.Job[struct{}]) error { return errors.New("no") })
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := n.Run(ctx); err != nil {
		panic(err)
	}
}
