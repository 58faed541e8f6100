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
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// This file keeps the stored schedules equal to the schedules that nodes declare in their configuration. The
// nodes of one program form an app. Each node stores its list of schedules in Redis as a "set", and publishes
// the id of that set together with its revision. The live node with the highest revision is the app's
// "decider".
//
// Suppose that the nodes of the app shop run revision 7, which declares report and cleanup. At 10:00 the first
// node of revision 8 starts, and declares only report, with other times. The sweeper changes report and removes
// cleanup, although the old nodes still run. At 10:05 the new node is stopped for a rollback. Revision 7
// decides again, so both old schedules return. At 10:06 the sweeper deletes the unused set of revision 8.
//
// The nodes whose configuration files name no app form the "default app". It can have several deciders, because
// those files may belong to unrelated hosts: see unnamed.go.

const (
	deployEvery = 500 * time.Millisecond // the least time between two reads of the list of nodes
	deployLimit = time.Second            // how long one step may write the changes of an app
	keepUnused  = time.Minute            // how long a set stays in Redis after its last live node was seen
)

// apps is what the Scheduler remembers about the declared sets between two steps.
type apps struct {
	sets      map[string]*declaredSet // by id
	applied   map[string]string       // by app, the ids of the sets that Scheduler.records is known to match
	unsettled bool                    // deploy must keep watching the nodes, because more changes can follow
	checked   time.Time               // when deploy last read the nodes

	unnamed      string          // the ids of the sets of the live nodes that name no app
	unnamedSince time.Time       // when those ids last changed, by the clock of Redis
	waiting      map[string]bool // by name, the schedules that no live node declares and that must not fire
	files        nodeFiles       // nil until noteFiles has read it
}

// declaredSet caches one set. Its id is a hash of its content, so the schedules need to be read only once.
type declaredSet struct {
	used      time.Time // when a live node last declared this set
	read      bool      // schedules has been read from Redis
	schedules []schedulestore.ScheduleDefinition
}

// reset takes the ids of the sets that Redis stores, after the version of the schedules has changed. It keeps
// the cached sets that still exist. Any record may have changed, so the next deploy compares all apps again.
func (a *apps) reset(ids []string) {
	sets := map[string]*declaredSet{}
	for _, id := range ids {
		sets[id] = cmp.Or(a.sets[id], &declaredSet{used: time.Now()})
	}
	a.sets, a.files = sets, nil
	a.applied, a.checked = map[string]string{}, time.Time{}
	a.unsettled = len(ids)+len(a.waiting) > 0
}

// deploy makes the stored schedules of each app match the sets of its deciders, and deletes the sets that no
// node uses. It returns the apps whose schedules it has changed, because the Scheduler's copy of those
// schedules is out of date until the next step.
//
// Usually each app has one set, and that set is applied. deploy then makes no calls until the version of the
// schedules changes, as it does when a node stores a new set.
func (s *Scheduler) deploy(ctx context.Context) (changed []string, err error) {
	a := &s.apps
	if !a.unsettled || time.Since(a.checked) < deployEvery {
		return nil, nil
	}
	a.checked = time.Now()
	nodes, err := nodestore.Of(s.client).Nodes(ctx)
	if err != nil {
		return nil, err
	}
	// If this fails, the schedules of absent nodes must stay, but the other apps need not wait.
	filesErr := s.noteFiles(ctx, nodes)
	err = filesErr
	if err == nil {
		err = s.deleteUnusedSets(ctx, nodes)
	}
	all := s.deciders(nodes)
	if ids := setIDs(all[DefaultApp]); ids != a.unnamed {
		a.unnamed, a.unnamedSince = ids, ClockOf(nodes)
	}
	if all[DefaultApp] == nil {
		a.waiting = nil
	}
	// Hand schedules over first, or the code below would remove them from the default app. The next step does
	// the rest, with the new records.
	if moved := s.handOvers(ctx, all); moved != nil {
		_, failure := s.apply(ctx, DefaultApp, moved)
		return slices.AppendSeq([]string{DefaultApp}, maps.Keys(all)), errors.Join(err, failure)
	}
	// With more sets than apps, a node that starts or stops can change the decider without changing the
	// version.
	a.unsettled = len(a.sets) > len(all) || filesErr != nil
	for app, deciders := range all {
		ids := setIDs(deciders)
		lacksFiles := IsUnnamed(app) && filesErr != nil
		if a.applied[app] == ids || lacksFiles {
			continue
		}
		delete(a.applied, app)
		changes, final, failure := s.plan(ctx, deciders, nodes)
		if len(changes) > 0 {
			var wrote bool
			wrote, failure = s.apply(ctx, app, changes)
			if wrote {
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

// deleteUnusedSets deletes the sets that no live or absent node has declared for keepUnused. Otherwise each
// deploy with other schedules would leave a set in Redis for ever. The schedules that were made from a set stay.
func (s *Scheduler) deleteUnusedSets(ctx context.Context, nodes []nodestore.NodeInfo) (err error) {
	for _, n := range nodes {
		if set := s.apps.sets[n.ScheduleSet]; set != nil {
			set.used = time.Now()
		}
	}
	for _, f := range s.apps.files {
		if set := s.apps.sets[f.Set]; set != nil {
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

// setIDs joins the ids of the nodes' sets into one text, so that deploy can tell whether an app's deciders
// declare other sets than before. Another node with the same set gives the same text.
func setIDs(nodes []nodestore.NodeInfo) string {
	var ids []string
	for _, n := range nodes {
		ids = append(ids, n.ScheduleSet)
	}
	return strings.Join(ids, ",")
}

// deciders returns, by app, the nodes whose sets are in force, the newest first. A named app has one decider,
// its newest node, and a node of that app with another set causes a warning. The default app has one decider
// for each different set, because its files may belong to unrelated hosts. deciders sorts nodes in place.
func (s *Scheduler) deciders(nodes []nodestore.NodeInfo) map[string][]nodestore.NodeInfo {
	slices.SortStableFunc(nodes, NewestFirst)
	all, seen := map[string][]nodestore.NodeInfo{}, map[string]bool{}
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

// NewestFirst orders nodes so that the node that decides the schedules and the limits of its app comes first.
// The highest revision wins. Between equal revisions the id of the set decides, so that all callers choose
// alike.
func NewestFirst(a, b nodestore.NodeInfo) int {
	return cmp.Or(compareRevisions(b.Revision, a.Revision), cmp.Compare(b.ScheduleSet, a.ScheduleSet))
}

// compareRevisions orders two revisions like cmp.Compare, but compares the numbers in them by value. So v1.10
// is higher than v1.9. It is also higher than v1.10-rc1, because a suffix with a hyphen marks a pre-release.
func compareRevisions(a, b string) int {
	for a != "" && b != "" {
		// i and j count the leading digits. Unless both texts begin with a number, compare a single character.
		i, j := len(a)-len(strings.TrimLeft(a, "0123456789")), len(b)-len(strings.TrimLeft(b, "0123456789"))
		if i == 0 || j == 0 {
			i, j = 1, 1
		}
		// Zeros in front give both parts the same length, so that numbers of any size compare as text.
		if c := cmp.Compare(strings.Repeat("0", j)+a[:i], strings.Repeat("0", i)+b[:j]); c != 0 {
			return c
		}
		a, b = a[i:], b[j:]
	}
	// At least one text is used up, so a+b is the rest of the other text.
	if strings.HasPrefix(a+b, "-") {
		return cmp.Compare(b, a)
	}
	return cmp.Compare(a, b)
}

// change sets a schedule to what the node in the field by declares. If Cron is empty, it removes the schedule.
type change struct {
	schedulestore.ScheduleDefinition
	by nodestore.NodeInfo
}

// act returns the entry of the audit log for this change.
func (c change) act() store.DeclaredChange {
	if c.Cron == "" {
		return ChangeBy(c.by, store.ActionRemoveSchedule, c.Queue, c.Name, "no longer declared")
	}
	return ChangeBy(c.by, store.ActionSetSchedule, c.Queue, c.Name, c.Cron)
}

// plan returns the changes that make the stored schedules of one app match its deciders, removals first. The result
// "final" is false if more changes can follow although the deciders stay the same, so that deploy must plan again:
// a set could not be read yet, or a removal was put off.
//
// A named app loses an undeclared schedule at once. In the default app, the schedule goes on if an absent node
// has declared it. Otherwise Judge decides, and unless its verdict is Keep, plan stops the schedule from firing.
func (s *Scheduler) plan(ctx context.Context, deciders, nodes []nodestore.NodeInfo) (changes []change, final bool, err error) {
	if complete, err := s.readSets(ctx, deciders); !complete {
		return nil, false, err
	}
	removed, changed := s.differences(deciders)
	if !IsUnnamed(deciders[0].App) {
		return append(removed, changed...), true, nil
	}
	s.apps.waiting = map[string]bool{}
	undeclared, spared := len(removed), s.declaredByAbsentNodes()
	removed = slices.DeleteFunc(removed, func(c change) bool { return spared[c.Name] })
	final = len(removed) == undeclared
	if len(removed) == 0 {
		return changed, final, nil
	}
	verdicts, err := Judge(ctx, s.store.Store, nodes, s.apps.unnamedSince)
	for _, c := range removed {
		s.apps.waiting[c.Name] = verdicts[DefaultApp] != Keep
	}
	switch {
	case err != nil:
		return nil, false, err
	case verdicts[DefaultApp] == Remove:
		return append(removed, changed...), final, nil
	}
	return changed, false, nil
}

// handOvers finds the schedules whose configuration file has been given an app. Such a schedule belongs to the
// default app, no live node of the default app declares it any more, and a named app declares exactly the same
// definition. The returned changes only replace its owner, so that it keeps its last tick, its runs and its
// pause.
//
// handOvers ignores a set that cannot be read, because plan reports that error.
func (s *Scheduler) handOvers(ctx context.Context, all map[string][]nodestore.NodeInfo) (moved []change) {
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

// readSets reads the sets of the given nodes into the cache, unless they are there already. complete is false
// after an error, or if a node has not stored its set yet. The caller must then change nothing, because the
// schedules of the missing set would look undeclared.
func (s *Scheduler) readSets(ctx context.Context, nodes []nodestore.NodeInfo) (complete bool, err error) {
	for _, n := range nodes {
		set := s.apps.sets[n.ScheduleSet]
		if set == nil {
			return false, nil
		}
		if !set.read {
			set.schedules, err = s.store.ReadSet(ctx, n.ScheduleSet)
			if err != nil {
				return false, err
			}
			set.read = true
		}
	}
	return true, nil
}

// differences compares the stored schedules of an app with the sets of its deciders, which readSets must have
// read. removed lists the schedules that no decider declares, and changed lists the new and the altered
// schedules. A name that another app or a client owns stays with that owner, and causes a warning.
func (s *Scheduler) differences(deciders []nodestore.NodeInfo) (removed, changed []change) {
	app, wanted := AppOf(deciders[0].App), map[string]bool{}
	for _, n := range deciders {
		for _, d := range s.apps.sets[n.ScheduleSet].schedules {
			switch r, exists := s.records[d.Name]; {
			case wanted[d.Name]: // a newer file declares the same name, and wins
			case exists && AppOf(r.App) != app:
				s.warnOnce(fmt.Sprintf("schedule %s of app %s is ignored: another app or a client has set a schedule of that name; rename or remove one of them", d.Name, app))
			case !reflect.DeepEqual(r.ScheduleDefinition, d):
				changed = append(changed, change{d, n})
			}
			wanted[d.Name] = true
		}
	}
	for name, r := range s.records {
		// A paused schedule is not removed. Otherwise a rollback would delete it together with its pause, and
		// the next rollout would create it again unpaused.
		if AppOf(r.App) == app && !wanted[name] && !r.Paused {
			removed = append(removed, change{schedulestore.ScheduleDefinition{Name: name, Queue: r.Queue}, deciders[0]})
		}
	}
	return removed, changed
}

// apply writes the changes of an app one by one, and records them in the audit log. It stops after deployLimit,
// so that a large deploy does not delay the ticks of other apps, and later steps write the rest. wrote reports
// whether the Scheduler's copy of the schedules may be out of date.
func (s *Scheduler) apply(ctx context.Context, app string, changes []change) (wrote bool, err error) {
	var done []store.DeclaredChange
	defer func() { err = errors.Join(err, s.store.RecordDeclared(ctx, done)) }()
	began := time.Now()
	for _, c := range changes {
		taken := false // another app or a client has set a schedule of this name since the last load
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
