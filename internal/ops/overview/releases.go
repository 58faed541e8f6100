package overview

import (
	"fmt"
	"slices"

	"github.com/kelpiehq/kelpie/internal/basics/release"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
)

// Kelpie supports a rolling upgrade only from one release to the next. A node that is further behind can ignore
// limits or delete dead jobs, without any error. So the overview and "kelpie doctor" name such nodes.

const ruleOld Rule = "old"

// AdviceOld says what to do about a node that is too old.
const AdviceOld = "upgrade one release at a time, or stop the old node"

// TooOld returns the sorted names of the nodes that are more than one release behind this program, or behind the
// newest of the nodes. A draining node counts, because it can still be the sweeper and serve the API. A silent node
// does not count, because it may have been replaced already.
func TooOld(nodes []nodestore.NodeInfo) []string {
	names, _ := tooOld(slices.DeleteFunc(slices.Clone(nodes), func(n nodestore.NodeInfo) bool { return stateOf(n) == Suspected }))
	return names
}

// tooOld is TooOld for live nodes. It also returns the newest minor version.
func tooOld(live []nodestore.NodeInfo) (names []string, newest int) {
	newest = store.MinorFormat
	for _, n := range live {
		newest = max(newest, n.MinorFormat)
	}
	for _, n := range live {
		if store.IsOlderNode(n.MinorFormat, n.Workers, newest-1) {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names), newest
}

// releaseProblems returns a problem for each node that is too old.
func (s *Snapshot) releaseProblems() (all []Problem) {
	var live []nodestore.NodeInfo
	for _, n := range s.Nodes {
		if n.State == Running || n.State == Draining {
			live = append(live, n.NodeInfo)
		}
	}
	names, newest := tooOld(live)
	for _, name := range names {
		all = append(all, Problem{
			Key: "old:" + name, Rule: ruleOld, Action: ActionNodes, Advice: AdviceOld,
			Title: fmt.Sprintf("Node %s is more than one release behind.", name),
			Detail: fmt.Sprintf("Programs and nodes of release %d.%d need all nodes to run %[1]d.%[3]d or later. An earlier one can ignore limits or delete dead jobs.",
				release.Major, newest, newest-1),
		})
	}
	return all
}
