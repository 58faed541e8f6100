package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/queue"
)

const (
	deployEvery = 500 * time.Millisecond // least time between two reads of the nodes
	deployLimit = time.Second            // of the changes in one step
	keepUnused  = time.Minute            // how long a set stays that no live node has
)

// apps is the state of the sets of schedules that nodes declare.
type apps struct {
	used      map[string]time.Time // the declared sets, and when a live node last had each
	applied   map[string]bool      // sets that agree with Scheduler.records
	unsettled bool                 // a set is not in force, so a node that starts or stops can change the schedules
	checked   time.Time
}

// reset takes the sets of a new version of the schedules.
func (a *apps) reset(ids []string) {
	used := map[string]time.Time{}
	for _, id := range ids {
		used[id] = cmp.Or(a.used[id], time.Now())
	}
	*a = apps{used: used, applied: map[string]bool{}, unsettled: len(ids) > 0}
}

// deploy puts the set of the newest live node of each app in force, and deletes unused sets.
// It returns the apps whose schedules it has changed.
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
	for _, n := range nodes {
		if _, declared := a.used[n.ScheduleSet]; declared {
			a.used[n.ScheduleSet] = a.checked
		}
	}
	newest := s.newestNodes(nodes)
	a.unsettled = false
	for id, used := range a.used {
		app, _, _ := strings.Cut(id, " ")
		switch n := newest[app]; {
		case a.checked.Sub(used) > keepUnused:
			delete(a.used, id)
			err = errors.Join(err, s.store.DeleteSet(ctx, id))
		case n.ScheduleSet != id:
			a.unsettled = true
		case !a.applied[id]:
			wrote, failure := s.applySet(ctx, n)
			a.applied[id] = !wrote && failure == nil
			a.unsettled = a.unsettled || !a.applied[id]
			if err = errors.Join(err, failure); wrote {
				changed = append(changed, app)
			}
		}
	}
	return changed, err
}

// newestNodes returns the node with the highest revision of each app. It warns of nodes that
// have other schedules.
func (s *Scheduler) newestNodes(nodes []queue.NodeInfo) map[string]queue.NodeInfo {
	slices.SortStableFunc(nodes, NewestFirst)
	newest, seen := map[string]queue.NodeInfo{}, map[string]bool{}
	for _, n := range nodes {
		if first, found := newest[n.App]; !found {
			newest[n.App] = n
		} else if !seen[n.ScheduleSet] {
			s.warnOnce(fmt.Sprintf("nodes of app %s have different schedules: those of %s (revision %s) are in force, not those of %s (revision %s)",
				n.App, first.Name, first.Revision, n.Name, n.Revision))
		}
		seen[n.ScheduleSet] = true
	}
	return newest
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

// applySet changes the schedules of an app to those of a node. A large set takes several steps.
func (s *Scheduler) applySet(ctx context.Context, n queue.NodeInfo) (changed bool, err error) {
	set, err := s.store.ReadSet(ctx, n.ScheduleSet)
	if err != nil {
		return false, err
	}
	began := time.Now()
	for _, d := range s.differences(n.App, set) {
		err := s.store.ChangeSchedule(ctx, d.Name, func(r *store.ScheduleRecord, now int64) error {
			switch {
			case r.Name != "" && r.App != n.App: // another owner has just taken the name
			case d.Cron == "":
				*r = store.ScheduleRecord{}
			default:
				r.Define(d, n.App, n.Revision, now)
			}
			return nil
		})
		if err != nil {
			return changed, store.WrapError("deploy schedule "+d.Name, err)
		}
		s.log.Info().Str("schedule", d.Name).Str("revision", n.Revision).Bool("removed", d.Cron == "").Msgf("app %s changed schedule %s", n.App, d.Name)
		if changed = true; time.Since(began) > deployLimit {
			break
		}
	}
	return changed, nil
}

// differences returns the schedules that an app must remove, which have only a name, and then
// those that it must set.
func (s *Scheduler) differences(app string, set []store.ScheduleDefinition) []store.ScheduleDefinition {
	var removed, changed []store.ScheduleDefinition
	wanted := map[string]bool{}
	for _, d := range set {
		wanted[d.Name] = true
		if r, exists := s.records[d.Name]; exists && r.App != app {
			s.warnOnce(fmt.Sprintf("schedule %s of app %s is ignored: another app or a client has set a schedule of that name; rename or remove one of them", d.Name, app))
		} else if !reflect.DeepEqual(r.ScheduleDefinition, d) {
			changed = append(changed, d)
		}
	}
	for name, r := range s.records {
		if r.App == app && !wanted[name] && !r.Paused { // its pause must survive a rollback and the next rollout
			removed = append(removed, store.ScheduleDefinition{Name: name})
		}
	}
	return append(removed, changed...)
}
