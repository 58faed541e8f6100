package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	deployEvery = 500 * time.Millisecond // least time between two reads of the nodes
	deployLimit = time.Second            // of the changes in one step
	keepUnused  = time.Minute            // how long a set stays that no live node has
)

// apps is the state of the sets of schedules that nodes declare.
type apps struct {
	sets      map[string]*declaredSet // by id
	applied   map[string]string       // by app, the ids of the sets that agree with Scheduler.records
	unsettled bool                    // a node that starts or stops can change the schedules
	checked   time.Time

	unnamed      string          // the ids of the live sets without a named app
	unnamedSince time.Time       // by Redis's clock
	waiting      map[string]bool // schedules with the verdict Wait, which do not fire
}

type declaredSet struct {
	used      time.Time // when a live node last had it
	read      bool
	schedules []schedulestore.ScheduleDefinition
}

// reset takes the sets of a new version of the schedules.
func (a *apps) reset(ids []string) {
	sets := map[string]*declaredSet{}
	for _, id := range ids {
		sets[id] = cmp.Or(a.sets[id], &declaredSet{used: time.Now()})
	}
	a.sets, a.applied, a.checked = sets, map[string]string{}, time.Time{}
	a.unsettled = len(ids)+len(a.waiting) > 0
}

// deploy puts the sets of the deciding nodes in force, and deletes unused sets. It returns the apps
// whose schedules it has changed.
func (s *Scheduler) deploy(ctx context.Context) (changed []string, err error) {
	a := &s.apps
	if !a.unsettled || time.Since(a.checked) < deployEvery {
		return nil, nil
	}
	a.checked = time.Now()
	nodes, err := s.client.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	err = s.deleteUnusedSets(ctx, nodes)
	all := s.deciders(nodes)
	if ids := setIDs(all[DefaultApp]); ids != a.unnamed {
		a.unnamed, a.unnamedSince = ids, ClockOf(nodes)
	}
	if all[DefaultApp] == nil {
		a.waiting = nil
	}
	if moved := s.handOvers(ctx, all); moved != nil { // the next step does the rest
		_, failure := s.apply(ctx, DefaultApp, moved)
		return slices.AppendSeq([]string{DefaultApp}, maps.Keys(all)), errors.Join(err, failure)
	}
	a.unsettled = len(a.sets) > len(all)
	for app, deciders := range all {
		ids := setIDs(deciders)
		if a.applied[app] == ids {
			continue
		}
		delete(a.applied, app)
		changes, final, failure := s.plan(ctx, deciders, nodes)
		if len(changes) > 0 {
			var wrote bool
			if wrote, failure = s.apply(ctx, app, changes); wrote {
				changed = append(changed, app)
			}
		} else if final {
			a.applied[app] = ids
		}
		a.unsettled = a.unsettled || a.applied[app] != ids
		err = errors.Join(err, failure)
	}
	return changed, err
}

func (s *Scheduler) deleteUnusedSets(ctx context.Context, nodes []queue.NodeInfo) (err error) {
	for _, n := range nodes {
		if set := s.apps.sets[n.ScheduleSet]; set != nil {
			set.used = time.Now()
		}
	}
	for id, set := range s.apps.sets {
		if time.Since(set.used) > keepUnused {
			delete(s.apps.sets, id)
			err = errors.Join(err, s.store.DeleteSet(ctx, id))
		}
	}
	return err
}

func setIDs(nodes []queue.NodeInfo) string {
	var ids []string
	for _, n := range nodes {
		ids = append(ids, n.ScheduleSet)
	}
	return strings.Join(ids, ",")
}

// deciders returns, by app, one node for each set that counts, the newest first. Of a named app only
// the newest set counts, and it warns of the others.
func (s *Scheduler) deciders(nodes []queue.NodeInfo) map[string][]queue.NodeInfo {
	slices.SortStableFunc(nodes, NewestFirst)
	all, seen := map[string][]queue.NodeInfo{}, map[string]bool{}
	for _, n := range nodes {
		switch app := AppOf(n.App); {
		case app == "" || seen[n.ScheduleSet]:
		case all[app] == nil || IsUnnamed(app):
			all[app] = append(all[app], n)
		default:
			s.warnOnce(fmt.Sprintf("nodes of app %s have different schedules: those of %s (revision %s) are in force, not those of %s (revision %s)",
				app, all[app][0].Name, all[app][0].Revision, n.Name, n.Revision))
		}
		seen[n.ScheduleSet] = true
	}
	return all
}

// NewestFirst puts the node first that decides the schedules and the limits of its app.
func NewestFirst(a, b queue.NodeInfo) int {
	return cmp.Or(compareRevisions(b.Revision, a.Revision), cmp.Compare(b.ScheduleSet, a.ScheduleSet))
}

// compareRevisions compares texts, and numbers in them by value: v1.10 is higher than v1.9,
// and than v1.10-rc1.
func compareRevisions(a, b string) int {
	for a != "" && b != "" {
		i, j := len(a)-len(strings.TrimLeft(a, "0123456789")), len(b)-len(strings.TrimLeft(b, "0123456789"))
		if i == 0 || j == 0 {
			i, j = 1, 1
		}
		if c := cmp.Compare(strings.Repeat("0", j)+a[:i], strings.Repeat("0", i)+b[:j]); c != 0 {
			return c
		}
		a, b = a[i:], b[j:]
	}
	if strings.HasPrefix(a+b, "-") {
		return cmp.Compare(b, a)
	}
	return cmp.Compare(a, b)
}

// change sets a schedule as a node declares it. Without Cron it removes the schedule.
type change struct {
	schedulestore.ScheduleDefinition
	by queue.NodeInfo
}

func (c change) act() store.DeclaredChange {
	if c.Cron == "" {
		return ChangeBy(c.by, store.ActionRemoveSchedule, c.Queue, c.Name, "no longer declared")
	}
	return ChangeBy(c.by, store.ActionSetSchedule, c.Queue, c.Name, c.Cron)
}

// plan returns the changes that the deciders of one app need, removals first. final is false if
// more can follow while the deciders stay the same.
func (s *Scheduler) plan(ctx context.Context, deciders, nodes []queue.NodeInfo) (changes []change, final bool, err error) {
	if complete, err := s.readSets(ctx, deciders); !complete {
		return nil, false, err
	}
	removed, changed := s.differences(deciders)
	if !IsUnnamed(deciders[0].App) {
		return append(removed, changed...), true, nil
	}
	s.apps.waiting = map[string]bool{}
	if len(removed) == 0 {
		return changed, true, nil
	}
	verdicts, err := Judge(ctx, s.store.Store, nodes, s.apps.unnamedSince)
	for _, c := range removed {
		s.apps.waiting[c.Name] = verdicts[DefaultApp] != Keep
	}
	switch {
	case err != nil:
		return nil, false, err
	case verdicts[DefaultApp] == Remove:
		return append(removed, changed...), true, nil
	}
	return changed, false, nil
}

// handOvers finds the schedules whose file has got an app. They move to it with their ticks, history
// and pause. If a set cannot be read, plan reports that.
func (s *Scheduler) handOvers(ctx context.Context, all map[string][]queue.NodeInfo) (moved []change) {
	if complete, _ := s.readSets(ctx, all[DefaultApp]); !complete {
		return nil
	}
	stays := map[string]bool{}
	for _, n := range all[DefaultApp] {
		for _, d := range s.apps.sets[n.ScheduleSet].schedules {
			stays[d.Name] = true
		}
	}
	for _, deciders := range all {
		if complete, _ := s.readSets(ctx, deciders); !complete {
			continue
		}
		for _, d := range s.apps.sets[deciders[0].ScheduleSet].schedules {
			if r := s.records[d.Name]; IsUnnamed(r.App) && !stays[d.Name] && reflect.DeepEqual(r.ScheduleDefinition, d) {
				moved = append(moved, change{d, deciders[0]})
			}
		}
	}
	return moved
}

// readSets reads the sets of some nodes, each only once. A node may not have stored its set yet.
func (s *Scheduler) readSets(ctx context.Context, nodes []queue.NodeInfo) (complete bool, err error) {
	for _, n := range nodes {
		set := s.apps.sets[n.ScheduleSet]
		if set == nil {
			return false, nil
		}
		if !set.read {
			if set.schedules, err = s.store.ReadSet(ctx, n.ScheduleSet); err != nil {
				return false, err
			}
			set.read = true
		}
	}
	return true, nil
}

// differences compares the schedules of an app with the sets of its deciders.
func (s *Scheduler) differences(deciders []queue.NodeInfo) (removed, changed []change) {
	app, wanted := AppOf(deciders[0].App), map[string]bool{}
	for _, n := range deciders {
		for _, d := range s.apps.sets[n.ScheduleSet].schedules {
			switch r, exists := s.records[d.Name]; {
			case wanted[d.Name]: // a newer file has it
			case exists && AppOf(r.App) != app:
				s.warnOnce(fmt.Sprintf("schedule %s of app %s is ignored: another app or a client has set a schedule of that name; rename or remove one of them", d.Name, app))
			case !reflect.DeepEqual(r.ScheduleDefinition, d):
				changed = append(changed, change{d, n})
			}
			wanted[d.Name] = true
		}
	}
	for name, r := range s.records {
		if AppOf(r.App) == app && !wanted[name] && !r.Paused { // its pause must survive a rollback and the next rollout
			removed = append(removed, change{schedulestore.ScheduleDefinition{Name: name, Queue: r.Queue}, deciders[0]})
		}
	}
	return removed, changed
}

// apply writes changes of an app, and records them in the audit log. Many changes take several steps.
func (s *Scheduler) apply(ctx context.Context, app string, changes []change) (wrote bool, err error) {
	var done []store.DeclaredChange
	defer func() { err = errors.Join(err, s.store.RecordDeclared(ctx, done)) }()
	began := time.Now()
	for _, c := range changes {
		taken := false // by another owner, a moment ago
		err := s.store.ChangeSchedule(ctx, c.Name, func(r *schedulestore.ScheduleRecord, now int64) error {
			taken = r.Name != "" && AppOf(r.App) != app
			switch {
			case taken:
			case c.Cron == "":
				*r = schedulestore.ScheduleRecord{}
			default:
				r.Define(c.ScheduleDefinition, c.by.App, c.by.Revision, now)
			}
			return nil
		})
		if err != nil {
			return wrote, store.WrapError("deploy schedule "+c.Name, err)
		}
		wrote = true
		if !taken {
			done = append(done, c.act())
			s.log.Info().Str("schedule", c.Name).Str("revision", c.by.Revision).Bool("removed", c.Cron == "").
				Msgf("app %s changed schedule %s", AppOf(c.by.App), c.Name)
		}
		if time.Since(began) > deployLimit {
			break
		}
	}
	return wrote, nil
}
