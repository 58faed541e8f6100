package scheduler

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// Sync has all schedules of one revision of an app that has no nodes, such as a Python program.
type Sync struct {
	App, Revision string
	Schedules     []schedulestore.ScheduleDefinition // with different names
	DryRun        bool
	Force         bool // apply it whatever revision is in force

	// RemoveOnly, unless it is nil, names those of the app's other schedules that are removed. The rest stay.
	RemoveOnly []string

	// Check gets each stored schedule that the sync concerns. Its error stops the sync.
	Check func(schedulestore.ScheduleRecord) error
}

// Synced is the outcome of a Sync. The lists are sorted by name.
type Synced struct {
	Revision                                   string // in force
	Outdated                                   bool   // that revision is higher, so the lists are empty
	Added, Changed, Removed, Unchanged, Paused []schedulestore.ScheduleDefinition
	Previous                                   []schedulestore.ScheduleDefinition // what the Changed ones were before
}

var (
	revisionText = regexp.MustCompile(`^[!-~]{1,100}$`)
	numberedWord = regexp.MustCompile(`[[:alnum:]]*\d[[:alnum:]]*`)
	hexDigits    = regexp.MustCompile(`^[0-9a-f]{7,}$`)
)

// CheckRevision returns the rule that the revision of a Sync breaks, or nil. Of revisions that do
// not rise, about every second one would be ignored.
func CheckRevision(revision string) error {
	switch first := numberedWord.FindString(revision); {
	case !revisionText.MatchString(revision):
		return errors.New("must be 1 to 100 printable ASCII characters without spaces")
	case first == "", hexDigits.MatchString(first) && strings.ContainsAny(first, "abcdef"):
		return errors.New("must rise with each deploy: use a build number, a time or a version, not a name or a commit hash")
	}
	return nil
}

// Apply sets the schedules and removes the other ones of the app, all or nothing.
//
// queue.ErrWrongState: a name has another owner, or the same revision had other schedules.
func (s Sync) Apply(ctx context.Context, st *store.Store) (done Synced, err error) {
	if err := st.CheckFormat(ctx); err != nil {
		return done, err
	}
	set := schedulestore.NewScheduleSet(s.App, s.Schedules).ID
	err = schedulestore.Of(st).SyncSchedules(ctx, s.App, func(app *schedulestore.SyncedApp, all map[string]schedulestore.ScheduleRecord, now int64) (map[string]schedulestore.ScheduleRecord, error) {
		owned, err := s.owned(all)
		if err != nil {
			return nil, err
		}
		switch order := compareRevisions(s.Revision, app.Revision); {
		case s.Force || app.Revision == "":
		case order < 0:
			done = Synced{Revision: app.Revision, Outdated: true}
			return nil, nil
		case order == 0 && set != app.Set:
			return nil, conflict(fmt.Sprintf("revision %s is in force with other schedules; use a higher revision, or force", app.Revision))
		}
		if err := s.checkNames(all); err != nil {
			return nil, err
		}
		app.Revision, app.Set, done = s.Revision, set, Synced{Revision: s.Revision}
		if writes := s.plan(app, all, owned, now, &done); !s.DryRun {
			return writes, nil
		}
		return nil, nil
	})
	return done, err
}

// owned returns the sorted names of the stored schedules of the app.
func (s Sync) owned(all map[string]schedulestore.ScheduleRecord) (names []string, err error) {
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if app, _ := all[name].SyncedBy(); app == s.App {
			if err := s.Check(all[name]); err != nil {
				return nil, err
			}
			names = append(names, name)
		}
	}
	return names, nil
}

// checkNames refuses a name that has another owner. The app takes over a schedule without an
// owner if that has the same kind, so that a program can move from single calls to a sync.
func (s Sync) checkNames(all map[string]schedulestore.ScheduleRecord) error {
	for _, d := range s.Schedules {
		r := all[d.Name]
		app, _ := r.SyncedBy()
		if r.Cron == "" || app == s.App {
			continue
		}
		if err := s.Check(r); err != nil {
			return err
		}
		var owner string
		switch kind := r.JobHeader().Kind; {
		case app != "":
			owner = "belongs to app " + app
		case r.App != "":
			owner = "belongs to the nodes of app " + r.App
		case kind != d.JobHeader().Kind:
			owner = "exists with the kind " + kind
		default:
			continue
		}
		return conflict(fmt.Sprintf("schedule %s %s; rename one of them, or: kelpie schedules remove %[1]s", d.Name, owner))
	}
	return nil
}

// plan returns the records to write, and notes them in done. The app remembers the pause of a
// schedule that it removes, so that the pause survives a rollback and the next rollout.
func (s Sync) plan(app *schedulestore.SyncedApp, all map[string]schedulestore.ScheduleRecord, owned []string, now int64, done *Synced) map[string]schedulestore.ScheduleRecord {
	writes := map[string]schedulestore.ScheduleRecord{}
	removed := slices.DeleteFunc(owned, func(name string) bool {
		return s.RemoveOnly != nil && !slices.Contains(s.RemoveOnly, name) || slices.ContainsFunc(s.Schedules, func(d schedulestore.ScheduleDefinition) bool { return d.Name == name })
	})
	for _, d := range s.Schedules {
		r := all[d.Name]
		switch {
		case r.Name == "":
			replacesPaused := slices.ContainsFunc(removed, func(name string) bool { return all[name].Paused && isSameLine(all[name].ScheduleDefinition, d) })
			r.Paused, done.Added = replacesPaused || slices.Contains(app.Paused, d.Name), append(done.Added, d)
		case reflect.DeepEqual(r.ScheduleDefinition, d):
			done.Unchanged = append(done.Unchanged, d)
		default:
			done.Changed, done.Previous = append(done.Changed, d), append(done.Previous, r.ScheduleDefinition)
		}
		if r.Paused {
			done.Paused = append(done.Paused, d)
		}
		r.DefineSynced(d, s.App, s.Revision, now)
		writes[d.Name] = r
	}
	app.Paused = slices.DeleteFunc(app.Paused, func(name string) bool { return writes[name].Name != "" })
	for _, name := range removed {
		writes[name], done.Removed = schedulestore.ScheduleRecord{}, append(done.Removed, all[name].ScheduleDefinition)
		if all[name].Paused {
			app.Paused = append(app.Paused, name)
		}
	}
	return writes
}

// isSameLine reports whether two schedules may be one line of a crontab, before and after an edit of its
// command. Unless the line has a name, that of its schedule is FILE.COMMAND.HOST.
func isSameLine(a, b schedulestore.ScheduleDefinition) bool {
	file, _, _ := strings.Cut(a.Name, ".")
	return cronqueue.Is(a.Queue) && a.Queue == b.Queue && a.Cron == b.Cron && strings.HasPrefix(b.Name, file+".")
}

// conflict is a queue.ErrWrongState with its own text.
type conflict string

func (e conflict) Error() string { return string(e) }
func (conflict) Unwrap() error   { return queue.ErrWrongState }
