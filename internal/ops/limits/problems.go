package limits

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/queue"
)

// A node can declare a limit that never takes effect, because a newer node of its app or another app declares a
// different value. A queue can also keep a limit whose app has no live node left. Neither case causes an error, so
// they are reported to operators as problems. Differences that may be part of a running rollout are left out.

// Problem says why the declared limits of a queue need an operator.
type Problem struct{ Queue, Title, Detail, Advice string }

// Problems returns at most one problem for each queue, sorted by name. nodes are the live ones.
func Problems(nodes []nodestore.NodeInfo, now time.Time) []Problem {
	all, merged := deciders(nodes)
	found := conflicts(unnamedNodes(nodes), merged, now)
	for _, n := range nodes {
		if scheduler.IsUnnamed(n.App) {
			continue
		}
		if newest := all[n.App]; len(n.Limits) > 0 && !scheduler.MayBeRollout(n, newest, now) {
			differences(n, newest, func(q, setting, own, other string) {
				found[q] = Problem{
					q, fmt.Sprintf("The limits of queue %s on node %s are not in force.", q, n.Name),
					fmt.Sprintf("It declares %s %s, but node %s decides the limits of app %s.", setting, own, newest.Name, n.App),
					`give nodes with different limits different apps (the setting "app"), or finish the rollout`,
				}
			})
		}
	}
	names := slices.Sorted(maps.Keys(all))
	for i, a := range names {
		for _, b := range names[i+1:] {
			differences(all[a], all[b], func(q, setting, own, other string) {
				if other != "" {
					found[q] = Problem{
						q, fmt.Sprintf("Apps %s and %s disagree about the limits of queue %s.", a, b, q),
						fmt.Sprintf("App %s declares %s %s, and app %s declares %s. The app that was first keeps its value while it has a live node.", a, setting, own, b, other),
						"declare the limit in only one app, or give it the same value in both",
					}
				}
			})
		}
	}
	var sorted []Problem
	for _, q := range slices.Sorted(maps.Keys(found)) {
		sorted = append(sorted, found[q])
	}
	return sorted
}

// conflicts returns, by queue, a problem for a value in a file without an app that a newer such file overrules.
func conflicts(unnamed []nodestore.NodeInfo, merged Set, now time.Time) map[string]Problem {
	found := map[string]Problem{}
	for _, n := range unnamed {
		differences(n, nodestore.NodeInfo{Limits: merged}, func(q, setting, own, other string) {
			if winner, _ := source(unnamed, q, setting); !scheduler.MayBeRollout(n, winner, now) {
				found[q] = Problem{
					q, fmt.Sprintf("The limits of queue %s on node %s are not in force.", q, n.Name),
					fmt.Sprintf("It declares %s %s, but the newer file of node %s declares %s.", setting, own, winner.Name, other),
					"declare the limit in only one file, or give it the same value in both",
				}
			}
		})
	}
	return found
}

// Abandoned returns the problem of a queue that has limits of an app without a live node.
func Abandoned(q queue.QueueInfo, isGone func(app string) bool) (p Problem, found bool) {
	var values []string
	for _, d := range q.DeclaredLimits() {
		if !isGone(d.App) {
			continue
		}
		owner := "app " + d.App
		if scheduler.IsUnnamed(d.App) {
			owner = "a file without an app"
		}
		values = append(values, fmt.Sprintf("%s %s from %s", d.Setting, d.Declared, owner))
	}
	if values == nil {
		return p, false
	}
	return Problem{
		q.Name, "Queue " + q.Name + " keeps limits that no live node declares.", "It has " + strings.Join(values, ", ") + ".",
		"start a node that declares them, or: kelpie queues limit " + q.Name + " --forget",
	}, true
}

// differences calls found for each limit that node a declares, and that node b declares differently or not at all.
// own is the value of a, and other is the value of b, or "".
func differences(a, b nodestore.NodeInfo, found func(q, setting, own, other string)) {
	for q, values := range a.Limits {
		for _, s := range store.Settings {
			if own, other := values[s.Name], b.Limits[q][s.Name]; own != "" && own != other {
				found(q, s.Name, own, other)
			}
		}
	}
}
