package node

import (
	"context"

	"github.com/kelpiehq/kelpie/internal/basics/cmdnode"
	"github.com/kelpiehq/kelpie/internal/basics/jsonshape"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/jobrun"
	"github.com/kelpiehq/kelpie/node/internal/releases"
	"github.com/kelpiehq/kelpie/queue"
)

// readerOf returns what decodes the payloads of a kind as its handler does.
func readerOf[In any](kind queue.Kind[In]) releases.Reader {
	decodeOnly := queuecontrol.Handler(func(context.Context, *queue.Job[In]) error { return nil })
	return releases.Reader{Type: jsonshape.Of[In](), Read: func(c *jobrun.Claim) error { return decodeOnly(context.Background(), c) }}
}

func (n *Node) releaseEnv() releases.Env {
	env := releases.Env{
		Node: n.cfg.Name, Queues: n.cfg.queueNames(), Redis: n.redis, Log: n.log,
		Program: n.cfg.program, IsForTests: n.dev != nil && n.dev.IsForTests,
	}
	if env.Program == nil && !cmdnode.Is(n.values) {
		env.Program = releases.Executable
	}
	return env
}
