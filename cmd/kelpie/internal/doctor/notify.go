package doctor

import (
	"context"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/ops/notifier"
	"github.com/kelpiehq/kelpie/queue"
)

func (d *doctor) checkNotify(context.Context) []finding {
	return judgeNotify(d.nodes, d.Config.Notify != "")
}

// judgeNotify looks for the nodes that deliver notifications. wanted says that this machine has
// the setting.
func judgeNotify(nodes []queue.NodeInfo, wanted bool) []finding {
	var names []string
	for _, n := range nodes {
		if n.Queues[notifier.Queue] > 0 || n.Pulled[notifier.Queue] != nil {
			names = append(names, n.Name)
		}
	}
	switch {
	case len(names) == 1 && len(nodes) > 1:
		return []finding{warn("give all nodes the setting notify", "only %s delivers them, so nobody reports its loss", names[0])}
	case len(names) > 0:
		return []finding{fine("delivered by %s", cli.FirstOf(names))}
	case wanted && len(nodes) > 0:
		return []finding{warn("restart the nodes with the setting notify; a kind needs a handler", "no node serves the queue %s", notifier.Queue)}
	}
	return nil
}
