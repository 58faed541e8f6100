package doctor

import (
	"context"
	"slices"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// An operator can declare schedules in a node's configuration file, but only the schedules stored in Redis ("in
// force") start jobs. The two can differ: the file was edited and the node was not reloaded, or two nodes of one
// app have different files. This check of "kelpie doctor" finds such differences. An app is the name of the program
// that owns a set of declared schedules.

// checkSchedules compares the stored schedules with those that the live nodes and this machine's file declare. It
// reports a disagreement between nodes at once, whereas checkProblems first allows time for a rollout to finish.
func (d *doctor) checkSchedules(ctx context.Context) (all []finding) {
	const most = 20
	declares := func(n nodestore.NodeInfo) bool { return n.App != "" }
	if d.Config.App == "" && !slices.ContainsFunc(d.nodes, declares) {
		return nil
	}
	stored, err := d.client.Schedules(ctx)
	var checker scheduler.Checker
	var problems []scheduler.Problem
	if err == nil {
		problems, err = checker.Check(ctx, d.client, stored, nil)
	}
	if err != nil {
		return []finding{warn("", "cannot be checked: %s", cli.OneLine(d.explain(err).Error()))}
	}
	for _, p := range problems {
		if p.Early && len(all) < most {
			all = append(all, warn(p.Advice, "%s", p.Text()))
		}
	}
	unnamed := scheduler.NodesOf(scheduler.DefaultApp, d.nodes)
	if len(unnamed) > 0 {
		if differ := scheduler.FilesDiffer(unnamed[0], unnamed); differ != "" {
			all = append(all, warn(scheduler.AdviceApps, "%s", differ))
		}
	}
	// Files that name no app share one stored name, so ignore what only the other files declare.
	if scheduler.IsUnnamed(d.Config.App) {
		stored = slices.DeleteFunc(stored, func(s queue.ScheduleInfo) bool {
			return !slices.ContainsFunc(d.Config.Schedules, func(own queue.Schedule) bool { return own.Name == s.Name }) &&
				slices.ContainsFunc(unnamed, func(n nodestore.NodeInfo) bool { return checker.Declares(n, s.Name) })
		})
	}
	if d.Config.App != "" {
		return append(all, judgeSchedules(d.Config.App, d.Config.Schedules, stored, d.nodes))
	}
	return all
}

// judgeSchedules compares own, the schedules of this machine's file, with the stored schedules. A difference is no
// fault if no node of the app runs yet, because the node stores its schedules when it starts.
func judgeSchedules(app string, own []queue.Schedule, stored []queue.ScheduleInfo, nodes []nodestore.NodeInfo) finding {
	rest := map[string]*queue.ScheduleInfo{}
	for i, s := range stored {
		rest[s.Name] = &stored[i]
	}
	var set []schedulestore.ScheduleDefinition
	var different, taken []string
	for _, s := range own {
		def, _ := queuecontrol.Private.Definition(s) // reading the file has already validated each schedule
		if found := rest[s.Name]; found != nil && found.App != app {
			taken = append(taken, s.Name)
		} else if !scheduler.InForce(def, app, found) {
			different = append(different, s.Name)
		}
		set = append(set, def)
		delete(rest, s.Name)
	}
	for _, s := range stored {
		if rest[s.Name] != nil && s.App == app && !s.Paused {
			different = append(different, s.Name)
		}
	}
	const sameApp = `give nodes with different schedules different apps (the setting "app")`
	id := schedulestore.NewScheduleSet(app, set).ID
	lives := slices.ContainsFunc(nodes, func(n nodestore.NodeInfo) bool { return n.App == app })
	loaded := slices.ContainsFunc(nodes, func(n nodestore.NodeInfo) bool { return n.ScheduleSet == id })
	switch {
	case len(taken) > 0:
		return warn(`rename them, or "kelpie schedules remove" the others`, "another app or a client has taken these names of the file: %s", cli.FirstOf(taken))
	case len(different) == 0 && lives && !loaded:
		return warn("start or reload the node of this file", "the file and the nodes of app %s differ in their schedules or in options of these", app)
	case len(different) == 0:
		return fine("those of the file are in force: %d", len(own))
	case !lives:
		return fine("the start of a node with this file sets or removes %s", cli.FirstOf(different))
	case loaded:
		return warn(sameApp, "a node has the schedules of the file, but those in force differ in %s", cli.FirstOf(different))
	}
	return warn("start or reload the node of this file; "+sameApp, "the file and the schedules in force of app %s differ in %s", app, cli.FirstOf(different))
}
