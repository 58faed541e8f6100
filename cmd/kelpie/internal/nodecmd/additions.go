package nodecmd

import (
	"fmt"
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// This file finds the schedules and limits that would come into force with a file. They may be those
// of another node, which the old file has displaced.

// inForce returns the nodes whose files would count, the newest first.
func (p *preview) inForce() []queue.NodeInfo {
	nodes := scheduler.NodesOf(p.self.App, append([]queue.NodeInfo{p.self}, p.others...))
	if scheduler.IsUnnamed(p.self.App) {
		return nodes
	}
	return nodes[:1]
}

func (p *preview) isSelf(n queue.NodeInfo) bool { return n.Name == p.self.Name }

// bringsIn returns the warning for something that a node declares. old is what it replaces, or "".
func (p *preview) bringsIn(what, old string, by queue.NodeInfo) string {
	text := p.subject + " would bring into force " + what
	if old != "" {
		text += " in place of " + old
	}
	if !p.isSelf(by) {
		text += ", which node " + by.Name + " declares"
	}
	return text
}

// comingSchedules returns warnings, and the names of the stored schedules that another node would replace.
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

// limitKey names a setting of a queue.
type limitKey struct{ queue, setting string }

// declared is the stored value of a limit, with the app that has declared it.
type declared struct{ value, app string }

func (l limitKey) of(n queue.NodeInfo) string { return n.Limits[l.queue][l.setting] }

func (l limitKey) with(value string) string {
	return fmt.Sprintf("%s %s of queue %s", l.setting, value, l.queue)
}

// comingLimits is comingSchedules for limits.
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
