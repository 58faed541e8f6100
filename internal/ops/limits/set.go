// Package limits applies the queue limits, such as a rate or a capacity, that nodes declare in their
// configuration. During a rollout, old and new nodes declare different limits at the same time, and
// the new limits must win.
//
// Each node publishes its limits in its description. Among the live nodes of an app, the node with
// the highest revision decides, as it does for schedules. That node, and any node with the same
// limits, writes them to the queues. The nodes do not leave this to the sweeper, so that the limits
// can be in force before they claim their first job.
//
// The limits of configuration files that name no app are merged (see scheduler.DefaultApp). Each
// node with such a file writes all the merged limits.
//
// A queue stores each declared value and its app beside the effective value (see configure.lua). If
// two apps declare the same setting, the app that was first keeps it as long as it has a live node.
//
// An old node cannot undo the work of a new node, for three reasons. A node publishes its
// description before it writes. A writer reads the queues first and the list of nodes second. And
// Redis refuses a write if the declaration has changed since it was read.
//
// The shared hash "meta" stores a stamp for each app, which is a hash of the limits that were
// written last. If the stamp differs from a node's own, the app may have left declarations in queues
// that this node does not name, so the node searches all queues. While merged files differ or a
// removal waits, the stamp gets a suffix. It then matches no node, so that all nodes keep watching
// the list of nodes.
package limits

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// MaxQueues is the number of queues for which a node can declare limits. There is a maximum because the node's
// heartbeats carry these limits.
const MaxQueues = 1000

// Set holds the limits of one version of an app, by queue and then by setting, as in NodeInfo.Limits.
type Set = map[string]map[string]string

// NewSet converts limits by queue to a Set, and returns an error for each invalid name or value.
func NewSet(all map[string]queue.Limits) (set Set, faults []error) {
	if len(all) > MaxQueues {
		return nil, []error{fmt.Errorf("limits of %d queues: must be at most %d", len(all), MaxQueues)}
	}
	set = Set{}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if err := jobdata.CheckName("limits of queue", name); err != nil {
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

// Stamp returns a hash of a set, by which nodes compare their limits. It returns "" for an empty set.
func Stamp(set Set) string {
	if len(set) == 0 {
		return ""
	}
	text, _ := json.Marshal(set) // strings only: cannot fail
	return fmt.Sprintf("%.8x", sha256.Sum256(text))
}

// apps maps the stored name of each app to the node that decides its limits.
type apps = map[string]nodestore.NodeInfo

// deciders returns the newest node of each app, and the merged limits of the files without an app. Such files are
// stored under default app names. In all, the Limits of a default name are replaced by the merged values that come
// from the files with that name.
func deciders(nodes []nodestore.NodeInfo) (all apps, merged Set) {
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
func unnamedNodes(nodes []nodestore.NodeInfo) []nodestore.NodeInfo {
	own := slices.DeleteFunc(slices.Clone(nodes), func(n nodestore.NodeInfo) bool { return !scheduler.IsUnnamed(n.App) })
	slices.SortStableFunc(own, newestFirst)
	return own
}

// source returns the newest node without a named app that declares a setting.
func source(unnamed []nodestore.NodeInfo, q, setting string) (n nodestore.NodeInfo, found bool) {
	for _, n := range unnamed {
		if n.Limits[q][setting] != "" {
			return n, true
		}
	}
	return n, false
}

func newestFirst(a, b nodestore.NodeInfo) int {
	if order := scheduler.NewestFirst(a, b); order != 0 || sameLimits(a, b) {
		return order
	}
	return cmp.Compare(Stamp(b.Limits), Stamp(a.Limits))
}

// newestNodes returns the newest node of each stored name.
func newestNodes(nodes []nodestore.NodeInfo) apps {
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

func sameLimits(a, b nodestore.NodeInfo) bool { return maps.EqualFunc(a.Limits, b.Limits, maps.Equal) }

// declaration returns the text that a node wants stored as the declaration of a queue's setting: "VALUE APP". It
// returns "" if the node does not declare that setting.
func declaration(n nodestore.NodeInfo, q string, s store.Setting) string {
	var l queue.Limits
	if text := n.Limits[q][s.Name]; text == "" || s.Parse(&l, text) != nil {
		return ""
	}
	stored, _ := s.Encode(l) // Parse has checked it
	return stored + " " + n.App
}
