package doctor

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/connect"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/webhook"
)

// passingFormat is the minor format from which claims pass over any backlog of another kind.
const passingFormat = 6

// checkBreakers warns of kinds that all nodes may pause while other kinds share their queue, if a
// node of release 1.5 serves it. Later ones pass over a paused kind. It knows the kinds of a queue by the
// jobs that have completed there.
func (d *doctor) checkBreakers(ctx context.Context) (all []finding) {
	settings := map[string][]map[string]string{} // of the nodes of each queue
	for _, n := range d.nodes {
		if !slices.Contains(slices.Collect(maps.Values(n.BreakerModes)), string(node.BreakerAll)) {
			continue
		}
		for _, name := range slices.AppendSeq(slices.Collect(maps.Keys(n.Queues)), maps.Keys(n.Pulled)) {
			settings[name] = append(settings[name], n.BreakerModes)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(settings)) {
		old := connect.NodesBefore(d.nodes, passingFormat, name)
		if len(old) == 0 {
			continue
		}
		worked, err := d.client.Store().Worked(ctx, name)
		if err != nil {
			return append(all, errorFinding(d.explain(err)))
		}
		kinds := slices.Sorted(maps.Keys(worked))
		for i, kind := range kinds {
			allPause := func(modes map[string]string) bool {
				return cmp.Or(modes[kind], modes[store.AnyKind]) == string(node.BreakerAll)
			}
			if len(kinds) > 1 && kind != webhook.Kind.Name() && slices.ContainsFunc(settings[name], allPause) {
				all = append(all, warn("give the kind a queue of its own, or upgrade "+cli.FirstOf(old),
					"kind %s has the breaker all: while it pauses, its jobs can block those of %s in queue %s",
					kind, cli.FirstOf(slices.Concat(kinds[:i], kinds[i+1:])), name))
			}
		}
	}
	return all
}
