package scheduler

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// This file handles configuration files that declare schedules or limits but name no app. Two such files may be
// two versions of one file, or may belong to unrelated hosts. Kelpie cannot tell which, so everything that
// their live nodes declare is in force, and the newest file wins a conflict.
//
// The hard case is a declaration that disappears. web1 declares the schedule report, and web2 declares backup.
// At 10:00 web1 stops, and Kelpie cannot tell a restart from a deletion. So report keeps firing while web1 is only
// away: see absent.go.
//
// Judge decides about the other schedules that no live node declares, and about limits. Suppose that a node with a
// newer file seems to have replaced web1. Then report stops firing, but is kept. If web1 is back within 2 minutes,
// report catches up on its ticks. Otherwise report is removed.

// The files that name no app form one app, the default app, which is stored under two names: DefaultApp for a
// file with schedules, and LimitsOnlyApp for a file with only limits. With two names, Judge can tell for each
// sort of file whether it still has a live node.
const (
	DefaultApp    = "kelpie"
	LimitsOnlyApp = "kelpie-limits"
)

// AdviceApps says what to do about nodes of one app whose files differ.
const AdviceApps = `give each file its own app (the setting "app"), or finish the rollout`

// GraceTime is how long Judge lets a removal wait for a node that may only be restarting.
const GraceTime = 2 * time.Minute

// AppOf returns the app that a stored name stands for.
func AppOf(name string) string {
	if name == LimitsOnlyApp {
		return DefaultApp
	}
	return name
}

// IsUnnamed reports whether app is one of the two stored names of the files that name no app.
func IsUnnamed(app string) bool { return AppOf(app) == DefaultApp }

// NodesOf returns the nodes of an app, the newest first.
func NodesOf(app string, nodes []nodestore.NodeInfo) []nodestore.NodeInfo {
	own := slices.DeleteFunc(slices.Clone(nodes), func(n nodestore.NodeInfo) bool { return AppOf(n.App) != AppOf(app) })
	slices.SortStableFunc(own, NewestFirst)
	return own
}

// FilesDiffer returns a warning if self and another node both name no app, and declare different schedules or
// limits. Otherwise it returns "". Such a setup is risky, because a node that is down for longer than GraceTime
// can lose its limits, and after a day its schedules.
func FilesDiffer(self nodestore.NodeInfo, nodes []nodestore.NodeInfo) string {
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
	Remove Verdict = iota // it is deleted
	Wait                  // its node may be restarting: a limit still applies, and a schedule fires its ticks later
	Keep                  // it stays in force, because a node is away and no live node has the same stored name
)

// Judge decides what happens to the schedules and limits of the default app that no live node declares. It
// returns a verdict for each of the app's two stored names. If no node is away, it returns a nil map, which
// reads as Remove. nodes are the live nodes, and since is when their declarations last changed.
//
// Redis does not know what a stopped node has declared. So removals wait while any node has left within
// GraceTime and is not back under its name. They never wait for longer than GraceTime after since, because in a
// cluster whose nodes come and go all the time, some node has always just left.
func Judge(ctx context.Context, s *store.Store, nodes []nodestore.NodeInfo, since time.Time) (map[string]Verdict, error) {
	left, err := lastDeparture(ctx, s, nodes)
	if err != nil || left.IsZero() {
		return nil, err
	}
	now, own := ClockOf(nodes), NodesOf(DefaultApp, nodes)
	isRecent := func(t time.Time) bool { return now.Sub(t) < GraceTime }
	allRestarted := !slices.ContainsFunc(own, func(n nodestore.NodeInfo) bool { return !isRecent(n.Since) })
	// After an outage of all nodes, the departures are old, but the first node that starts must wait for the others.
	mayComeBack := isRecent(left) || allRestarted
	verdict := Remove
	if isRecent(since) && mayComeBack {
		verdict = Wait
	}
	verdicts := map[string]Verdict{DefaultApp: Keep, LimitsOnlyApp: Keep}
	for _, n := range own {
		verdicts[n.App] = verdict
	}
	return verdicts, nil
}

// lastDeparture returns the latest time at which a node left that has not come back under its name, or the zero
// time. Redis remembers a stopped node for at least a day. A node counts as back only when it has stored its
// description, because its declarations are unknown until then.
func lastDeparture(ctx context.Context, s *store.Store, nodes []nodestore.NodeInfo) (last time.Time, err error) {
	_, ended, err := sweepstore.Of(s).Sessions(ctx)
	back := map[string]bool{}
	for _, n := range nodes {
		if isDescribed(n) {
			back[jobdata.NodeName(n.Session)] = true
		}
	}
	for session, ms := range ended {
		if at := time.UnixMilli(ms); !back[jobdata.NodeName(session)] && at.After(last) {
			last = at
		}
	}
	return last, err
}

// isDescribed reports whether a node has stored its description.
func isDescribed(n nodestore.NodeInfo) bool { return n.App != "" || n.Queues != nil }

// ClockOf returns the time at which the nodes were listed, by the clock of Redis, without a further call.
// Without nodes it returns the local time.
func ClockOf(nodes []nodestore.NodeInfo) time.Time {
	if len(nodes) == 0 {
		return time.Now()
	}
	// Use the oldest heartbeat, because a newer one may lie ahead of the clock.
	oldest := slices.MinFunc(nodes, func(a, b nodestore.NodeInfo) int { return a.Heartbeat.Compare(b.Heartbeat) })
	return oldest.Heartbeat.Add(oldest.HeartbeatAge)
}

// ChangeBy describes a change that the declarations of a node have caused, for the audit log.
func ChangeBy(n nodestore.NodeInfo, what, q, target, detail string) store.DeclaredChange {
	detail = fmt.Sprintf("%s; app %s, revision %s", detail, AppOf(n.App), n.Revision)
	return store.DeclaredChange{Node: n.Name, What: what, Queue: q, Target: target, Detail: detail}
}
