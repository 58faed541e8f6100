package node

import (
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/ops/nodecontrol"
	"github.com/kelpiehq/kelpie/node/internal/session"
)

// commandControls gives the kelpie command access to three private methods of a Node, which users should not see in
// the public API: testing a start, replacing handlers in a reload, and planting faults for tests. Node embeds the
// Holder under this name, because the name Holder would make the field public.
type commandControls = nodecontrol.Holder[Settings]

func (n *Node) offerControls() {
	n.commandControls = nodecontrol.Hold(nodecontrol.Controls[Settings]{Probe: n.probe, Reload: n.reload, PlantFaults: n.plantFaults})
}

func (n *Node) plantFaults(f nodecontrol.Faults) error {
	e := &ConfigError{}
	if f.StuckLoop != "" && !slices.Contains(session.LoopNames, f.StuckLoop) {
		e.add("Stuck", "stuck %q: must be one of %s", f.StuckLoop, strings.Join(session.LoopNames, ", "))
		return e
	}
	n.planted = f
	return nil
}
