package scheduler

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
	"github.com/kelpiehq/kelpie/queue"
)

// Files that name no app may be versions of one file, or belong to unrelated hosts. So all that
// their live nodes declare is in force, and the newest file wins a conflict. Judge decides on
// the rest. This holds for schedules and for limits.
//
// These files are one app with two stored names. So Judge can tell whether a file with schedules,
// or one with only limits, still has a live node.
const (
	DefaultApp    = "kelpie"
	LimitsOnlyApp = "kelpie-limits"
)

// AdviceApps says what to do about nodes of one app whose files differ.
const AdviceApps = `give each file its own app (the setting "app"), or finish the rollout`

// GraceTime is how long a node without a named app can be away before its declarations are removed.
const GraceTime = 2 * time.Minute

// AppOf returns the app that a stored name stands for.
func AppOf(name string) string {
	if name == LimitsOnlyApp {
		return DefaultApp
	}
	return name
}

// IsUnnamed reports whether app is that of the files that name none.
func IsUnnamed(app string) bool { return AppOf(app) == DefaultApp }

// NodesOf returns the nodes of an app, the newest first.
func NodesOf(app string, nodes []queue.NodeInfo) []queue.NodeInfo {
	own := slices.DeleteFunc(slices.Clone(nodes), func(n queue.NodeInfo) bool { return AppOf(n.App) != AppOf(app) })
	slices.SortStableFunc(own, NewestFirst)
	return own
}

// FilesDiffer returns a warning if self and another node name no app and declare different things.
// Otherwise it returns "".
func FilesDiffer(self queue.NodeInfo, nodes []queue.NodeInfo) string {
	for _, n := range nodes {
		same := n.ScheduleSet == self.ScheduleSet && maps.EqualFunc(n.Limits, self.Limits, maps.Equal)
		if IsUnnamed(self.App) && IsUnnamed(n.App) && n.Name != self.Name && !same {
			return fmt.Sprintf("the files of nodes %s and %s name no app and differ in their schedules or limits: "+
				"what only one file declares may be deleted while its node is down", self.Name, n.Name)
		}
	}
	return ""
}

// Verdict says what happens to a schedule or limit that no live node declares.
type Verdict int

const (
	Remove Verdict = iota
	Wait           // its node may be restarting: a limit applies, and a schedule keeps its ticks for later
	Keep           // a node is away, and no live one has the same stored name: it stays in force
)

// Judge tells a restart from a deletion, for the files that name no app. It returns a verdict for
// each of their two stored names. nodes are the live ones.
//
// Redis does not know what a stopped node has declared. So removals wait while any node has just left
// and is not back under its name. since is when the declarations of the live nodes last changed. It
// bounds the wait where nodes come and go all the time.
func Judge(ctx context.Context, s *store.Store, nodes []queue.NodeInfo, since time.Time) (map[string]Verdict, error) {
	left, err := lastDeparture(ctx, s, nodes)
	if err != nil || left.IsZero() {
		return nil, err
	}
	now, own := ClockOf(nodes), NodesOf(DefaultApp, nodes)
	isRecent := func(t time.Time) bool { return now.Sub(t) < GraceTime }
	allRestarted := !slices.ContainsFunc(own, func(n queue.NodeInfo) bool { return !isRecent(n.Since) })
	verdict := Remove
	if isRecent(since) && (isRecent(left) || allRestarted) {
		verdict = Wait
	}
	verdicts := map[string]Verdict{DefaultApp: Keep, LimitsOnlyApp: Keep}
	for _, n := range own {
		verdicts[n.App] = verdict
	}
	return verdicts, nil
}

// lastDeparture returns when the last node left that is not back, or the zero time. Redis remembers
// a node for at least a day.
func lastDeparture(ctx context.Context, s *store.Store, nodes []queue.NodeInfo) (last time.Time, err error) {
	_, ended, err := sweepstore.Of(s).Sessions(ctx)
	back := map[string]bool{}
	for _, n := range nodes {
		if described := n.App != "" || n.Queues != nil; described {
			back[store.NodeName(n.Session)] = true
		}
	}
	for session, ms := range ended {
		if at := time.UnixMilli(ms); !back[store.NodeName(session)] && at.After(last) {
			last = at
		}
	}
	return last, err
}

// ClockOf returns when the nodes were listed, by Redis's clock if there are any.
func ClockOf(nodes []queue.NodeInfo) time.Time {
	if len(nodes) == 0 {
		return time.Now()
	}
	oldest := slices.MinFunc(nodes, func(a, b queue.NodeInfo) int { return a.Heartbeat.Compare(b.Heartbeat) }) // another may be ahead of the clock
	return oldest.Heartbeat.Add(oldest.HeartbeatAge)
}

// ChangeBy describes a change that the declarations of a node have caused, for the audit log.
func ChangeBy(n queue.NodeInfo, what, q, target, detail string) store.DeclaredChange {
	detail = fmt.Sprintf("%s; app %s, revision %s", detail, AppOf(n.App), n.Revision)
	return store.DeclaredChange{Node: n.Name, What: what, Queue: q, Target: target, Detail: detail}
}
