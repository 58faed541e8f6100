package connect

import (
	"context"
	"fmt"
	"io"
	"strings"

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
func WarnOfNodesBefore(ctx context.Context, w io.Writer, c *queue.Client, minor int, effect string) {
	nodes, _ := c.Nodes(ctx)
	var old []string
	for _, n := range nodes {
		if store.IsOlderNode(n.MinorFormat, n.Workers, minor) {
			old = append(old, cli.OneLine(n.Name))
		}
	}
	if len(old) > 0 {
		fmt.Fprintf(w, "warning: nodes of an older release %s: %s\n", effect, strings.Join(old, ", "))
	}
}
