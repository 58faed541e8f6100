package scheduler

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/nodestore"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/internal/store/sweepstore"
)

// This file keeps the schedules of a node in force while that node is down, if its configuration file names no app.
// Redis does not know what a stopped node has declared, so the sweeper remembers the file of each such node.
//
// web1 declares the schedule report, and web2 declares backup. At 10:00 web1 stops, and is then "absent". report
// keeps firing, whether or not web2 restarts or gets another file. The sweeper forgets the file of web1 when:
//   - a node named web1 runs again, whose file then counts instead,
//   - web1 has been absent for a day,
//   - a node that had the same schedules as web1 gets other schedules, because then their common file was edited, or
//   - a deploy has replaced web1 with a node of another name: see isReplaced.

// longestAbsence is how long the schedules of an absent node keep firing.
const longestAbsence = 24 * time.Hour

// nodeFiles contains the files of the live and the absent nodes of the default app, by the name of the node.
type nodeFiles map[string]schedulestore.NodeFile

// noteFiles brings s.apps.files up to date with the live nodes, and stores a change in Redis for the next sweeper.
// It reads the set (the list of declared schedules) of each of these files, so that declaredByAbsentNodes needs no
// call.
func (s *Scheduler) noteFiles(ctx context.Context, nodes []nodestore.NodeInfo) (err error) {
	a := &s.apps
	if a.files == nil {
		a.files, err = s.store.NodeFiles(ctx)
		if err != nil {
			return err
		}
	}
	live, absent := a.files.split(nodes)
	if err := s.noteDepartures(ctx, absent); err != nil {
		return err
	}
	now := ClockOf(nodes)
	maps.DeleteFunc(absent, func(_ string, f schedulestore.NodeFile) bool { return now.Sub(time.UnixMilli(f.Left)) > longestAbsence })
	files := maps.Clone(live)
	maps.Copy(files, absent)
	for _, f := range files {
		if _, err := s.readSets(ctx, []nodestore.NodeInfo{{ScheduleSet: f.Set}}); err != nil && !store.IsNil(err) {
			return err
		}
	}
	for name, f := range absent {
		if a.sets[f.Set] == nil || a.isReplaced(f, live) {
			delete(files, name)
		}
	}
	if maps.Equal(files, a.files) {
		return nil
	}
	if err := s.store.SetNodeFiles(ctx, files); err != nil {
		return err
	}
	a.files = files
	return nil
}

// split returns the files of the live nodes, and the remembered files of the other nodes. It leaves out an absent
// node if a live node had the same set, and has another set now.
func (known nodeFiles) split(nodes []nodestore.NodeInfo) (live, absent nodeFiles) {
	newest := map[string]nodestore.NodeInfo{} // a killed node stays in the list for a while, beside its next session
	for _, n := range nodes {
		name := jobdata.NodeName(n.Session)
		if other, exists := newest[name]; isDescribed(n) && (!exists || n.Since.After(other.Since)) {
			newest[name] = n
		}
	}
	live, absent = nodeFiles{}, maps.Clone(known)
	for name, n := range newest {
		delete(absent, name)
		old, isKnown := known[name]
		if !isKnown {
			old.Joined = n.Since.UnixMilli()
		} else if old.Set != n.ScheduleSet {
			maps.DeleteFunc(absent, func(_ string, f schedulestore.NodeFile) bool { return f.Set == old.Set })
		}
		if n.App == DefaultApp {
			live[name] = schedulestore.NodeFile{Set: n.ScheduleSet, Revision: n.Revision, Joined: old.Joined}
		}
	}
	return live, absent
}

// noteDepartures sets the field Left in the files whose nodes were still live when noteFiles last ran. Redis knows
// when their sessions ended, even if no sweeper ran then. A node that Redis has forgotten has been gone for over a
// day, and is dropped.
func (s *Scheduler) noteDepartures(ctx context.Context, absent nodeFiles) error {
	isNew := func(f schedulestore.NodeFile) bool { return f.Left == 0 }
	if !slices.ContainsFunc(slices.Collect(maps.Values(absent)), isNew) {
		return nil
	}
	starting, ended, err := sweepstore.Of(s.store.Store).Sessions(ctx)
	if err != nil {
		return err
	}
	maps.Copy(ended, starting) // such a node is back, but has not said yet what it declares
	lastSeen := map[string]int64{}
	for session, ms := range ended {
		name := jobdata.NodeName(session)
		lastSeen[name] = max(lastSeen[name], ms)
	}
	for name, f := range absent {
		if isNew(f) {
			f.Left = lastSeen[name]
			absent[name] = f
		}
	}
	maps.DeleteFunc(absent, func(_ string, f schedulestore.NodeFile) bool { return isNew(f) })
	return nil
}

// isReplaced reports whether a deploy seems to have replaced an absent node with a node of another name, as each
// deploy on Kubernetes does. Without this rule, a deleted schedule would fire there for one more day.
//
// The successor has a newer file, and has first started after the old node left. Some deploys start the new node
// before they stop the old node. So a node that has first started in the 10 minutes before is a successor too, if
// the two files have a schedule in common.
func (a *apps) isReplaced(old schedulestore.NodeFile, live nodeFiles) bool {
	for _, f := range live {
		if compareRevisions(f.Revision, old.Revision) <= 0 {
			continue
		}
		startedJustBefore := f.Joined > old.Joined && f.Joined > old.Left-rolloutTime.Milliseconds()
		hasOverlapped := startedJustBefore && a.haveCommonSchedule(old.Set, f.Set)
		if f.Joined > old.Left || hasOverlapped {
			return true
		}
	}
	return false
}

// namesIn returns the names of the schedules in a set. It returns none for a set that has not been read.
func (a *apps) namesIn(id string) map[string]bool {
	names := map[string]bool{}
	if set := a.sets[id]; set != nil {
		for _, d := range set.schedules {
			names[d.Name] = true
		}
	}
	return names
}

func (a *apps) haveCommonSchedule(one, other string) bool {
	names := a.namesIn(one)
	for name := range a.namesIn(other) {
		if names[name] {
			return true
		}
	}
	return false
}

// declaredByAbsentNodes returns the names of the schedules that go on although no live node may declare them.
func (s *Scheduler) declaredByAbsentNodes() map[string]bool {
	names, done := map[string]bool{}, map[string]bool{}
	for _, f := range s.apps.files {
		if f.Left != 0 && !done[f.Set] {
			done[f.Set] = true
			maps.Copy(names, s.apps.namesIn(f.Set))
		}
	}
	return names
}
