package connect

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// WarnOfOldNodes names the live nodes of the first release, and says what they do with a newer
// feature. It prints nothing if this user of Redis may not list nodes.
func WarnOfOldNodes(ctx context.Context, w io.Writer, c *queue.Client, effect string) {
	WarnOfNodesBefore(ctx, w, c, 1, effect)
}

// WarnOfNodesBefore is WarnOfOldNodes for the nodes that do not know a minor version of the data.
// With queues it names only the nodes that serve one of them.
func WarnOfNodesBefore(ctx context.Context, w io.Writer, c *queue.Client, minor int, effect string, queues ...string) {
	nodes, _ := c.Nodes(ctx)
	if old := NodesBefore(nodes, minor, queues...); len(old) > 0 {
		fmt.Fprintf(w, "warning: nodes of an older release %s: %s\n", effect, strings.Join(old, ", "))
	}
}

// NodesBefore returns the names that WarnOfNodesBefore prints.
func NodesBefore(nodes []queue.NodeInfo, minor int, queues ...string) (old []string) {
	for _, n := range nodes {
		serves := func(q string) bool { return n.Queues[q] > 0 || len(n.Pulled[q]) > 0 }
		if store.IsOlderNode(n.MinorFormat, n.Workers, minor) && (len(queues) == 0 || slices.ContainsFunc(queues, serves)) {
			old = append(old, cli.OneLine(n.Name))
		}
	}
	return old
}

// GroupsFormat is the minor version of the data that has groups, and IgnoreGroups is what older
// nodes do with them.
const (
	GroupsFormat = 4
	IgnoreGroups = store.IgnoreGroups
)

// WarnOfNodesWithoutGroups names the live nodes of some queues that do not know groups.
func WarnOfNodesWithoutGroups(cmd *cobra.Command, c *queue.Client, queues ...string) {
	if len(queues) > 0 {
		WarnOfNodesBefore(cmd.Context(), cmd.ErrOrStderr(), c, GroupsFormat, IgnoreGroups, queues...)
	}
}
