package jobs

import (
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// warnOfCutOffHost follows a command that should keep a crontab's line from starting. A host that
// reaches no node does not learn of the command, and starts its lines by its own clock. The nodes
// notice that only after a minute, so a host that seems well gets a note too.
func warnOfCutOffHost(ctx context.Context, w io.Writer, c *queue.Client, queues ...string) {
	queues = slices.DeleteFunc(queues, func(name string) bool { return cronqueue.Host(name) == "" })
	if len(queues) == 0 {
		return
	}
	nodes, _ := nodestore.Of(c).Nodes(ctx) // without them the warning is right too
	var reached []string
	for _, name := range queues {
		if slices.ContainsFunc(nodes, func(n nodestore.NodeInfo) bool { return len(n.Pulled[name]) > 0 }) {
			reached = append(reached, cronqueue.Host(name))
		} else {
			fmt.Fprintf(w, "warning: the agent of %[1]s does not reach the nodes, so it may still start the line\n  > comment the line out on %[1]s\n", cronqueue.Host(name))
		}
	}
	if len(reached) == 0 {
		return
	}
	host := "a host"
	if len(queues) == 1 {
		host = reached[0]
	}
	fmt.Fprintf(w, "note: if %s was cut off from the nodes in the last minute, it may still start the line\n", host)
}
