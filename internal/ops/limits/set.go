// Package limits puts the limits that nodes declare in force.
//
// A node lists its limits in its description. Of the live nodes of an app, the one with the highest
// revision decides, as for schedules. It and the nodes with the same limits write them to the
// queues. They do that themselves, so they need no sweeper, and can do it before their first claim.
//
// The limits of files that name no app are merged: see scheduler.DefaultApp. Each of their nodes
// writes all of them.
//
// A queue keeps each declared value and its app beside the effective value: see configure.lua. If
// two apps declare a setting, the one that has it keeps it for as long as it has a live node.
//
// An old node cannot undo a new one. A node describes itself before it writes. A writer reads the
// queues first and the nodes second, and Redis refuses its write if a declaration has changed since.
//
// The shared meta has a stamp for each app: a hash of the limits that were written last. Another
// stamp tells a node that the app may have declarations in queues that it does not name. While
// merged files differ or a removal waits, the stamp has a suffix. So it is that of no node, and all
// keep watching the list of nodes.
package limits

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// MaxQueues is how many queues a node can declare. Its heartbeats carry their limits.
const MaxQueues = 1000

// Set is the limits of one version of an app, as in NodeInfo.Limits.
type Set = map[string]map[string]string

// NewSet returns the set of these limits, and all their faults.
func NewSet(all map[string]queue.Limits) (set Set, faults []error) {
	if len(all) > MaxQueues {
		return nil, []error{fmt.Errorf("limits of %d queues: must be at most %d", len(all), MaxQueues)}
	}
	set = Set{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if err := queue.CheckName("limits of queue", name); err != nil {
			faults = append(faults, err)
			continue
		}
		values := map[string]string{}
		for _, s := range store.Settings {
			if stored, err := s.Encode(all[name]); err != nil {
				faults = append(faults, fmt.Errorf("limits of queue %s: %w", name, err))
			} else if stored != "" {
				values[s.Name], set[name] = s.Format(stored), values
			}
		}
	}
	return set, faults
}

// Stamp returns a text that equal sets share. It is "" for an empty one.
func Stamp(set Set) string {
	if len(set) == 0 {
		return ""
	}
	text, _ := json.Marshal(set) // strings only: cannot fail
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

// apps has the deciding node of each app, by its stored name.
type apps = map[string]queue.NodeInfo

// deciders returns the newest node of each app. merged has the limits of the files without an app,
// and each value is also in the Limits of the stored name that its file has.
func deciders(nodes []queue.NodeInfo) (all apps, merged Set) {
	all = newestNodes(nodes)
	for app, n := range all {
		if scheduler.IsUnnamed(app) {
			n.Limits = Set{}
			all[app] = n
		}
	}
	merged = Set{}
	for _, n := range unnamedNodes(nodes) {
		for q, values := range n.Limits {
			for setting, value := range values {
				if merged[q][setting] == "" {
					put(merged, q, setting, value)
					put(all[n.App].Limits, q, setting, value)
				}
			}
		}
	}
	return all, merged
}

func put(set Set, q, setting, value string) {
	if set[q] == nil {
		set[q] = map[string]string{}
	}
	set[q][setting] = value
}

// unnamedNodes returns the nodes that have no named app, the newest first.
func unnamedNodes(nodes []queue.NodeInfo) []queue.NodeInfo {
	own := slices.DeleteFunc(slices.Clone(nodes), func(n queue.NodeInfo) bool { return !scheduler.IsUnnamed(n.App) })
	slices.SortStableFunc(own, newestFirst)
	return own
}

// source returns the newest node without a named app that declares a setting.
func source(unnamed []queue.NodeInfo, q, setting string) (n queue.NodeInfo, found bool) {
	for _, n := range unnamed {
		if n.Limits[q][setting] != "" {
			return n, true
		}
	}
	return n, false
}

func newestFirst(a, b queue.NodeInfo) int {
	if order := scheduler.NewestFirst(a, b); order != 0 || sameLimits(a, b) {
		return order
	}
	return cmp.Compare(Stamp(b.Limits), Stamp(a.Limits))
}

// newestNodes returns the newest node of each stored name.
func newestNodes(nodes []queue.NodeInfo) apps {
	newest := apps{}
	for _, n := range nodes {
		if n.App == "" {
			continue
		}
		if first, found := newest[n.App]; !found || newestFirst(n, first) < 0 {
			newest[n.App] = n
		}
	}
	return newest
}

func sameLimits(a, b queue.NodeInfo) bool { return maps.EqualFunc(a.Limits, b.Limits, maps.Equal) }

// declaration returns what a node wants in the declared field of a queue, or "".
func declaration(n queue.NodeInfo, q string, s store.Setting) string {
	var l queue.Limits
	if text := n.Limits[q][s.Name]; text == "" || s.Parse(&l, text) != nil {
		return ""
	}
	stored, _ := s.Encode(l) // Parse has checked it
	return stored + " " + n.App
}
