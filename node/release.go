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

// During a deploy, two releases of the user's program run side by side, and one may claim a job whose payload only
// the other can decode. Package node/internal/releases keeps such jobs from failing for good. The functions here
// tell that package how each handler decodes its payloads, and which release this node runs.

// readerOf returns a reader that decodes the payloads of a kind as its handler does, but runs no handler.
func readerOf[In any](kind queue.Kind[In]) releases.Reader {
	decodeOnly := queuecontrol.Handler(func(context.Context, *queue.Job[In]) error { return nil })
	return releases.Reader{Type: jsonshape.Of[In](), Read: func(c *jobrun.Claim) error { return decodeOnly(context.Background(), c) }}
}

// releaseEnv collects what package releases needs from the node. The release of an application is identified by its
// executable. The command kelpie gets no release, because its payloads stay readable from one version to the next.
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
