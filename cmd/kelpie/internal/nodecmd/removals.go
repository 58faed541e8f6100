package nodecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/ops/limits"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/node"
	"github.com/kelpiehq/kelpie/node/webhook"
	"github.com/kelpiehq/kelpie/queue"
)

// A configuration file can declare schedules and queue limits, and Redis is then made to match the file. So a file
// that lacks a schedule by mistake silently removes that schedule. To catch this before a deploy, "kelpie config
// check --connect" compares the file with what is stored, and prints warnings such as "this file would remove
// schedule nightly". It changes nothing in Redis.
//
// The answer also depends on the other live nodes of the same app, which is the name of the application that owns
// the schedules and limits. Something that this file lacks can stay because the file of another node still declares
// it. additions.go finds what would newly come into force.

// warnOfRemovals prints a warning for each schedule and limit that would be removed, replaced or brought into force
// if this machine's node used the file.
func (f *Flags) warnOfRemovals(ctx context.Context, w io.Writer) {
	warnings, err := f.removals(ctx, cmp.Or(f.Config.Name, store.DefaultNodeName(f.Config.Instance)))
	if err != nil {
		warnings = append(warnings, "cannot list all that this file would change: "+cli.OneLine(err.Error()))
	}
	for _, warning := range warnings {
		fmt.Fprintln(w, "kelpie: warning:", warning)
	}
}

// removals returns those warnings. name is the name of the node that would use the file. If the file declares no
// app, but the running node with that name has one, the warnings are about a reload, which would remove the
// schedules and limits of that app.
func (f *Flags) removals(ctx context.Context, name string) (warnings []string, err error) {
	c, closeAll, err := f.Dial()
	if err != nil {
		return nil, err
	}
	defer closeAll()
	nodes, err := nodestore.Of(c).Nodes(ctx)
	if err != nil {
		return nil, err
	}
	p := preview{store: store.Of(c), subject: "this file", self: nodestore.NodeInfo{Name: name, App: f.Config.App, Revision: f.Config.Revision}}
	replaced := func(n nodestore.NodeInfo) bool { return n.Name == name }
	if i := slices.IndexFunc(nodes, replaced); i >= 0 && p.self.App == "" {
		p.self.App, p.subject = nodes[i].App, "a reload of this file"
	}
	unserved := f.unservedSchedules(nodes, name)
	if p.self.App == "" {
		return unserved, nil
	}
	var own []schedulestore.ScheduleDefinition
	for _, s := range f.Config.Schedules {
		d, _ := queuecontrol.Private.Definition(s) // the file is valid
		own = append(own, d)
	}
	p.self.ScheduleSet = schedulestore.NewScheduleSet(p.self.App, own).ID
	p.self.Limits, _ = limits.NewSet(f.Config.Limits) // cannot fail either
	p.others = scheduler.NodesOf(p.self.App, slices.DeleteFunc(nodes, replaced))
	if differ := scheduler.FilesDiffer(p.self, p.others); differ != "" {
		p.warnings = append(p.warnings, differ+"; "+scheduler.AdviceApps)
	}
	err = cmp.Or(p.addSchedules(ctx, own), p.addLimits(ctx))
	return slices.Concat(p.warnings, p.coming, unserved), err
}

// unservedSchedules returns a warning for each schedule in the file whose jobs no live node or worker would run,
// not even this node with the new file. The name of the schedule's queue or kind may be misspelt.
func (f *Flags) unservedSchedules(nodes []nodestore.NodeInfo, name string) (warnings []string) {
	settings := f.Config.Settings()
	others := slices.Clone(nodes)
	for i, n := range others {
		if n.Name == name { // the new file replaces this node's handlers, so only its pull workers still count
			others[i].Kinds = []string{webhook.Kind.Name()}
		}
	}
	served := nodestore.ServedBy(others)
	for _, s := range f.Config.Schedules {
		q := cmp.Or(s.Job.Queue, queue.DefaultQueue)
		isOwnQueue := settings.Workers != node.NoWorkers && slices.ContainsFunc(settings.Queues, func(own node.Queue) bool { return own.Name == q })
		switch {
		case !isOwnQueue && !served.Queue(q):
			warnings = append(warnings, fmt.Sprintf("schedule %s: no live node or worker serves its queue %s", s.Name, q))
		case !served.Kind(q, s.Job.Kind) && !(isOwnQueue && slices.Contains(f.command.kinds(), s.Job.Kind)):
			warnings = append(warnings, fmt.Sprintf("schedule %s: no live node or worker of queue %s runs its kind %s", s.Name, q, s.Job.Kind))
		}
	}
	return warnings
}

// preview compares a configuration file with the stored schedules and limits of its app, and collects the warnings.
type preview struct {
	store    *store.Store
	subject  string               // how each warning begins, such as "this file"
	self     nodestore.NodeInfo   // the node as it would be with the checked file
	others   []nodestore.NodeInfo // the other live nodes of its app, the newest first
	warnings []string
	coming   []string // the warnings about what would come into force
}

func (p *preview) owns(app string) bool { return scheduler.AppOf(app) == scheduler.AppOf(p.self.App) }

// add warns that the file lacks something that is stored. The warning says whether it would be removed, or would
// stay because another node declares it. declares reports whether a node does so.
func (p *preview) add(what string, declares func(nodestore.NodeInfo) bool) {
	text := p.subject + " would remove " + what
	if i := slices.IndexFunc(p.others, declares); i >= 0 && (scheduler.IsUnnamed(p.self.App) || p.yieldsTo(p.others[i])) {
		text = fmt.Sprintf("this file lacks %s, which stays while node %s declares it", what, p.others[i].Name)
	}
	p.warnings = append(p.warnings, text)
}

// yieldsTo reports whether the file of the node n counts as newer than the checked file, and therefore wins.
func (p *preview) yieldsTo(n nodestore.NodeInfo) bool { return scheduler.NewestFirst(n, p.self) < 0 }

// addChange warns that the file gives a stored schedule or limit a new value. The warning says whether the value
// would take effect, or would lose against the newer file of another node.
func (p *preview) addChange(what, value string, declares func(nodestore.NodeInfo) bool) {
	i := slices.IndexFunc(p.others, declares)
	if i < 0 {
		if slices.ContainsFunc(p.inForce(), p.isSelf) {
			p.warnings = append(p.warnings, fmt.Sprintf("%s would replace %s by %s", p.subject, what, value))
		}
		return
	}
	text := fmt.Sprintf("%s would replace %s, which node %s declares, by %s", p.subject, what, p.others[i].Name, value)
	if p.yieldsTo(p.others[i]) {
		text = fmt.Sprintf("this file changes %s, which stays while the newer file of node %s declares it", what, p.others[i].Name)
	}
	p.warnings = append(p.warnings, text)
}

func isSameSchedule(a, b schedulestore.ScheduleDefinition) bool {
	if len(a.Payload)+len(b.Payload) == 0 { // DeepEqual would tell a nil payload from an empty one
		a.Payload = b.Payload
	}
	return reflect.DeepEqual(a, b)
}

func (p *preview) addSchedules(ctx context.Context, own []schedulestore.ScheduleDefinition) error {
	stored, err := schedulestore.Of(p.store).Schedules(ctx)
	var sets scheduler.Checker
	if err := cmp.Or(err, sets.Load(ctx, p.store, p.others, nil)); err != nil {
		return err
	}
	coming, replaced := p.comingSchedules(stored, own, &sets)
	for _, d := range own {
		if r := stored[d.Name]; p.owns(r.App) && !isSameSchedule(r.ScheduleDefinition, d) {
			value := "one with other settings"
			if d.Cron != r.Cron {
				value = fmt.Sprintf("one at %q", d.Cron)
			}
			p.addChange("schedule "+d.Name, value, func(n nodestore.NodeInfo) bool { return sets.Declares(n, d.Name) })
		}
		delete(stored, d.Name)
	}
	for _, name := range slices.Sorted(maps.Keys(stored)) {
		if r := stored[name]; p.owns(r.App) && !r.Paused && !replaced[name] {
			p.add("schedule "+name, func(n nodestore.NodeInfo) bool { return sets.Declares(n, name) })
		}
	}
	p.coming = append(p.coming, coming...)
	return nil
}

func (p *preview) addLimits(ctx context.Context) error {
	names, err := p.store.QueueNames(ctx)
	if err != nil {
		return err
	}
	found, err := p.store.Declarations(ctx, names)
	if err != nil {
		return err
	}
	stored := map[limitKey]declared{}
	for _, d := range found {
		for _, s := range store.Settings {
			if value, app, _ := strings.Cut(d.Fields[s.Name], " "); value != "" {
				stored[limitKey{d.Queue, s.Name}] = declared{s.Format(value), app}
			}
		}
	}
	coming, replaced := p.comingLimits(stored)
	for _, d := range found {
		for _, s := range store.Settings {
			l := limitKey{d.Queue, s.Name}
			declares := func(n nodestore.NodeInfo) bool { return l.of(n) != "" }
			if !p.owns(stored[l].app) {
				continue
			}
			if own := l.of(p.self); own == "" && !replaced[l] {
				p.add(l.with(stored[l].value), declares)
			} else if own != "" && own != stored[l].value {
				p.addChange(l.with(stored[l].value), own, declares)
			}
		}
	}
	p.coming = append(p.coming, coming...)
	return nil
}
