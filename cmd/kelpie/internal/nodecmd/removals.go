package nodecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/limits"
	"github.com/kelpiehq/kelpie/internal/scheduler"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

// warnOfRemovals lists the schedules and limits that this machine's node would remove with the file.
func (f *Flags) warnOfRemovals(ctx context.Context, w io.Writer) {
	warnings, err := f.removals(ctx, cmp.Or(f.Config.Name, store.DefaultNodeName(f.Config.Instance)))
	if err != nil {
		warnings = append(warnings, "cannot list all that this file would remove: "+cli.OneLine(err.Error()))
	}
	for _, warning := range warnings {
		fmt.Fprintln(w, "kelpie: warning:", warning)
	}
}

func (f *Flags) removals(ctx context.Context, name string) (warnings []string, err error) {
	c, closeAll, err := f.Dial()
	if err != nil {
		return nil, err
	}
	defer closeAll()
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	p := preview{store: c.Store(), subject: "this file", self: queue.NodeInfo{Name: name, App: f.Config.App, Revision: f.Config.Revision}}
	replaced := func(n queue.NodeInfo) bool { return n.Name == name }
	if i := slices.IndexFunc(nodes, replaced); i >= 0 && p.self.App == "" {
		p.self.App, p.subject = nodes[i].App, "a reload of this file"
	}
	if p.self.App == "" {
		return nil, nil
	}
	var own []store.ScheduleDefinition
	for _, s := range f.Config.Schedules {
		d, _ := s.Definition() // the file is valid
		own = append(own, d)
	}
	p.self.ScheduleSet = store.NewScheduleSet(p.self.App, own).ID
	p.self.Limits, _ = limits.NewSet(f.Config.Limits) // the same
	p.others = scheduler.NodesOf(p.self.App, slices.DeleteFunc(nodes, replaced))
	if differ := scheduler.FilesDiffer(p.self, p.others); differ != "" {
		p.warnings = append(p.warnings, differ+"; "+scheduler.AdviceApps)
	}
	if !scheduler.IsUnnamed(p.self.App) {
		p.others = slices.DeleteFunc(p.others, func(n queue.NodeInfo) bool { return scheduler.NewestFirst(n, p.self) >= 0 })
	}
	err = cmp.Or(p.addSchedules(ctx, own), p.addLimits(ctx))
	return p.warnings, err
}

// preview finds the stored schedules and limits of an app that a file lacks.
type preview struct {
	store    *store.Store
	subject  string           // of each warning
	self     queue.NodeInfo   // the node with that file
	others   []queue.NodeInfo // live nodes whose declarations would stay in force
	warnings []string
}

func (p *preview) owns(app string) bool { return scheduler.AppOf(app) == scheduler.AppOf(p.self.App) }

func (p *preview) add(what string, declares func(queue.NodeInfo) bool) {
	text := p.subject + " would remove " + what
	if i := slices.IndexFunc(p.others, declares); i >= 0 {
		text = fmt.Sprintf("this file lacks %s, which stays while node %s declares it", what, p.others[i].Name)
	}
	p.warnings = append(p.warnings, text)
}

func (p *preview) addSchedules(ctx context.Context, own []store.ScheduleDefinition) error {
	stored, err := p.store.Schedules(ctx)
	var sets scheduler.Checker
	if err := cmp.Or(err, sets.Load(ctx, p.store, p.others, nil)); err != nil {
		return err
	}
	for _, d := range own {
		delete(stored, d.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		if r := stored[name]; p.owns(r.App) && !r.Paused {
			p.add("schedule "+name, func(n queue.NodeInfo) bool { return sets.Declares(n, name) })
		}
	}
	return nil
}

func (p *preview) addLimits(ctx context.Context) error {
	names, err := p.store.QueueNames(ctx)
	if err != nil {
		return err
	}
	found, err := p.store.Declarations(ctx, names)
	for _, d := range found {
		for _, s := range store.Settings {
			declares := func(n queue.NodeInfo) bool { return n.Limits[d.Queue][s.Name] != "" }
			if value, app, _ := strings.Cut(d.Fields[s.Name], " "); p.owns(app) && !declares(p.self) {
				p.add(fmt.Sprintf("%s %s of queue %s", s.Name, s.Format(value), d.Queue), declares)
			}
		}
	}
	return err
}
