// Package nodecontrol has what the kelpie command does with a node, and an application does not.
//
// For example, "kelpie config check" can try whether a node could start, without starting it. That needs the
// private parts of package node. But an exported method of Node would be a promise to all users, and would stand
// in their documentation. So a Node embeds a Holder, whose only method is private, and the command writes:
//
//	faults := nodecontrol.Of(n).Probe(ctx)
package nodecontrol

import (
	"context"

	"github.com/kelpiehq/kelpie/internal/jobrun"
)

// Controls are the calls that a node offers to the kelpie command. Settings is node.Settings, which this package
// cannot name, because package node imports it.
type Controls[Settings any] struct {
	// Probe returns the errors that would keep the node from starting. Do not call it after Run or Start.
	Probe func(context.Context) []error

	// Reload is like Node.Reload, and also replaces the handlers of the kinds in changes. A nil handler removes
	// its kind. Running attempts continue with their old handlers.
	Reload func(s Settings, changes map[string]jobrun.Handler) error

	// PlantFaults makes the node misbehave on purpose. Call it before Run. It returns a *node.ConfigError if the
	// node has no loop with the name StuckLoop.
	PlantFaults func(Faults) error
}

// Faults are the faults that chaos runs and tests plant in a node. The zero value plants none.
type Faults struct {
	LinksFile string // the path of a file of rules that drop, delay and duplicate gossip messages
	StuckLoop string // names a loop that hangs once the node has joined, to test the watchdog of a supervisor
}

// Holder keeps the Controls of a node where only Of finds them.
type Holder[Settings any] struct{ held Controls[Settings] }

// Hold returns a Holder of c, for a node to embed.
func Hold[Settings any](c Controls[Settings]) Holder[Settings] { return Holder[Settings]{c} }

func (h *Holder[Settings]) controls() Controls[Settings] { return h.held }

// Of returns the Controls of n, which is a *node.Node.
func Of[Settings any](n interface{ controls() Controls[Settings] }) Controls[Settings] {
	return n.controls()
}
