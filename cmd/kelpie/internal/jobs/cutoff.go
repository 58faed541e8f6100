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

// warnOfCutOffHost warns that a crontab entry may still start, although the operator has just paused or removed its
// schedule or cancelled its job. The agent ("kelpie cron") of a host that reaches no node does not learn of such a
// command, and starts its entries by its own clock. The nodes notice a missing agent only after a minute, so a host
// that still seems connected gets a milder note. Queues that belong to no host's agent are ignored.
func warnOfCutOffHost(ctx context.Context, w io.Writer, c *queue.Client, queues ...string) {
	queues = slices.DeleteFunc(queues, func(name string) bool { return cronqueue.Host(name) == "" })
	if len(queues) == 0 {
		return
	}
	nodes, _ := nodestore.Of(c).Nodes(ctx) // after an error, each host counts as cut off and gets the warning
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
