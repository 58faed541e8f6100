package nodecmd

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// Before an operator deploys a configuration file, "kelpie config check --connect" shows how the file would change
// the schedules and queue limits that are stored in Redis. removals.go finds those that would be removed or
// changed. This file finds those that would come into force, so that no job begins to run by surprise.
//
// They need not come from the checked file. Suppose that the files of nodes A and B both declare the schedule
// "nightly", at different times, and that A's version is stored because A's file is newer. If A's new file no
// longer has that schedule, B's version can take its place.

// inForce returns the nodes whose files would decide the app's schedules and limits, the newest file first. For a
// named app, only the newest file counts. If the files name no app, the files of all live nodes count.
func (p *preview) inForce() []nodestore.NodeInfo {
	nodes := scheduler.NodesOf(p.self.App, append([]nodestore.NodeInfo{p.self}, p.others...))
	if scheduler.IsUnnamed(p.self.App) {
		return nodes
	}
	return nodes[:1]
}

func (p *preview) isSelf(n nodestore.NodeInfo) bool { return n.Name == p.self.Name }

// bringsIn returns the warning that a schedule or limit would come into force. The argument "what" describes it,
// "by" is the node that declares it, and "old" describes what it would replace, or is "".
func (p *preview) bringsIn(what, old string, by nodestore.NodeInfo) string {
	text := p.subject + " would bring into force " + what
	if old != "" {
		text += " in place of " + old
	}
	if !p.isSelf(by) {
		text += ", which node " + by.Name + " declares"
	}
	return text
}

// comingSchedules returns a warning for each schedule that would be new, and for each stored schedule that another
// node's version would replace. The result "replaced" contains the names of the latter. The argument "own" lists
// the schedules of the checked file.
func (p *preview) comingSchedules(stored map[string]schedulestore.ScheduleRecord, own []schedulestore.ScheduleDefinition, sets *scheduler.Checker) (warnings []string, replaced map[string]bool) {
	seen, replaced := map[string]bool{}, map[string]bool{}
	for _, n := range p.inForce() {
		set := own
		if !p.isSelf(n) {
			set = sets.SetOf(n)
		}
		for _, d := range set {
			r, isStored := stored[d.Name]
			what := fmt.Sprintf("schedule %s at %q", d.Name, d.Cron)
			switch {
			case seen[d.Name]:
			case !isStored:
				warnings = append(warnings, p.bringsIn(what, "", n))
			case p.owns(r.App) && !p.isSelf(n) && !isSameSchedule(r.ScheduleDefinition, d):
				replaced[d.Name] = true
				warnings = append(warnings, p.bringsIn(what, "the stored one", n))
			}
			seen[d.Name] = true
		}
	}
	return warnings, replaced
}

// limitKey names one limit of one queue, such as the rate of the queue mail.
type limitKey struct{ queue, setting string }

// declared is the stored value of a limit, with the app that has declared it.
type declared struct{ value, app string }

// of returns the value that the node n declares for this limit, or "".
func (l limitKey) of(n nodestore.NodeInfo) string { return n.Limits[l.queue][l.setting] }

// with describes the limit for a warning, as in "rate 50/s of queue mail".
func (l limitKey) with(value string) string {
	return fmt.Sprintf("%s %s of queue %s", l.setting, value, l.queue)
}

// comingLimits does for the limits of queues what comingSchedules does for schedules.
func (p *preview) comingLimits(stored map[limitKey]declared) (warnings []string, replaced map[limitKey]bool) {
	seen, replaced := map[limitKey]bool{}, map[limitKey]bool{}
	for _, n := range p.inForce() {
		for _, name := range slices.Sorted(maps.Keys(n.Limits)) {
			for _, setting := range slices.Sorted(maps.Keys(n.Limits[name])) {
				l := limitKey{name, setting}
				old, isStored := stored[l]
				switch {
				case seen[l]:
				case !isStored:
					warnings = append(warnings, p.bringsIn(l.with(l.of(n)), "", n))
				case p.owns(old.app) && !p.isSelf(n) && old.value != l.of(n):
					replaced[l] = true
					warnings = append(warnings, p.bringsIn(l.with(l.of(n)), old.value, n))
				}
				seen[l] = true
			}
		}
	}
	return warnings, replaced
}
