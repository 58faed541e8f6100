package scheduler

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
	"github.com/kelpiehq/kelpie/queue"
)

// This file handles the schedules of an app that runs no nodes, such as a Python program. Such an app sends its
// whole list of schedules with a revision. That call is a sync.
//
// During a deploy, old and new processes sync in any order. At 10:00 a process of revision 8 syncs report,
// which removes the schedule cleanup of revision 7. At 10:01 a process of revision 7 restarts, and syncs report
// and cleanup. Redis remembers revision 8, so this sync changes nothing and is answered with Outdated.

// Sync is a request that contains all schedules of one revision of an app.
type Sync struct {
	App, Revision string
	Schedules     []schedulestore.ScheduleDefinition // with different names
	DryRun        bool
	Force         bool // apply it whatever revision is in force

	// RemoveOnly, unless it is nil, limits the removals. A schedule of the app that Schedules lacks is then
	// removed only if RemoveOnly names it.
	RemoveOnly []string

	// Check is called for each stored schedule that the app owns or whose name the app wants. An error from
	// Check stops the sync.
	Check func(schedulestore.ScheduleRecord) error
}

// Synced is the outcome of a Sync. The lists are sorted by name.
type Synced struct {
	// Revision is the revision that is in force after the call.
	Revision string
	// Outdated is true if that revision is higher than the revision of the Sync. The lists are then empty.
	Outdated                                   bool
	Added, Changed, Removed, Unchanged, Paused []schedulestore.ScheduleDefinition
	// Previous contains the earlier definitions of the schedules in Changed.
	Previous []schedulestore.ScheduleDefinition
}

var (
	revisionText = regexp.MustCompile(`^[!-~]{1,100}$`)
	numberedWord = regexp.MustCompile(`[[:alnum:]]*\d[[:alnum:]]*`)
	hexDigits    = regexp.MustCompile(`^[0-9a-f]{7,}$`)
)

// CheckRevision returns the rule that the revision of a Sync breaks, or nil. It refuses a revision without a
// number, and one that looks like a commit hash. Such revisions do not rise with each deploy, so about every
// second deploy would be ignored as outdated.
func CheckRevision(revision string) error {
	first := numberedWord.FindString(revision)
	isCommitHash := hexDigits.MatchString(first) && strings.ContainsAny(first, "abcdef")
	switch {
	case !revisionText.MatchString(revision):
		return errors.New("must be 1 to 100 printable ASCII characters without spaces")
	case first == "", isCommitHash:
		return errors.New("must rise with each deploy: use a build number, a time or a version, not a name or a commit hash")
	}
	return nil
}

// Apply sets the schedules of s and removes the app's other schedules, in one atomic step. If a higher revision
// is in force, it changes nothing and sets Outdated.
//
// It returns queue.ErrWrongState if a name has another owner, or if the same revision is in force with other
// schedules, because Kelpie then cannot tell which list is newer.
func (s Sync) Apply(ctx context.Context, st *store.Store) (done Synced, err error) {
	if err := st.CheckFormat(ctx); err != nil {
		return done, err
	}
	slices.SortFunc(s.Schedules, func(a, b schedulestore.ScheduleDefinition) int { return strings.Compare(a.Name, b.Name) })
	set := s.setID()
	err = schedulestore.Of(st).SyncSchedules(ctx, s.App, s.touchedNames(), func(app *schedulestore.SyncedApp, all map[string]schedulestore.ScheduleRecord, now int64) (map[string]schedulestore.ScheduleRecord, error) {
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
		if err := cmp.Or(s.checkNames(all), s.checkExpressions(all)); err != nil {
			return nil, err
		}
		app.Revision, app.Set = s.Revision, set
		done = Synced{Revision: s.Revision}
		writes := s.plan(app, all, owned, now, &done)
		if s.DryRun {
			return nil, nil
		}
		return writes, nil
	})
	return done, err
}

// setID identifies the list of schedules. It ignores the options that nodes of
// release 1.9 do not store. Otherwise they and newer nodes would refuse each other's syncs of one revision.
func (s Sync) setID() string {
	all := slices.Clone(s.Schedules)
	for i := range all {
		all[i].Header = jobdata.AsRelease19Writes(all[i].Header)
	}
	return schedulestore.NewScheduleSet(s.App, all).ID
}

// touchedNames returns the names of all schedules that the sync of a crontab agent can set or remove, so that
// only these need to be read. It returns nil for any other sync. A sync without RemoveOnly must find all schedules
// of its app, to remove those that it lacks. And the schedules of an ordinary app may lie in several queues, each
// of which s.Check must see.
func (s Sync) touchedNames() (names []string) {
	if s.RemoveOnly == nil {
		return nil
	}
	for _, d := range s.Schedules {
		if !cronqueue.Is(d.Queue) {
			return nil
		}
		names = append(names, d.Name)
	}
	if names == nil { // without schedules, nothing shows that an agent has sent the sync
		return nil
	}
	return append(names, s.RemoveOnly...)
}

// owned returns the sorted names of the stored schedules that the app has synced before. It passes each of
// these schedules to s.Check, because the sync may change or remove it.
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

// checkNames refuses the sync if one of its names belongs to another app. A schedule that belongs to no app is
// taken over if its jobs have the same kind, so that a program can switch from single calls to a sync.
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

// checkExpressions refuses the sync if it gives a schedule a new expression that is written for AWS or Quartz,
// and would fire at other times here.
func (s Sync) checkExpressions(all map[string]schedulestore.ScheduleRecord) error {
	for _, d := range s.Schedules {
		if err := cron.CheckNew(d.Cron, all[d.Name].Cron); err != nil {
			return fmt.Errorf("schedule %s: %w%w", d.Name, err, jobdata.BadInput)
		}
	}
	return nil
}

// plan returns the records to write, by name, and lists the changes in done. A zero record removes a schedule.
//
// A pause must outlive the record. When plan removes a paused schedule, it adds the name to app.Paused, so that
// the schedule is still paused after a rollback and the next rollout. A crontab entry gets a new name when its
// command is edited, so a new entry also inherits the pause of the removed entry that it seems to replace.
func (s Sync) plan(app *schedulestore.SyncedApp, all map[string]schedulestore.ScheduleRecord, owned []string, now int64, done *Synced) map[string]schedulestore.ScheduleRecord {
	writes := map[string]schedulestore.ScheduleRecord{}
	removed := slices.DeleteFunc(owned, func(name string) bool {
		isSpared := s.RemoveOnly != nil && !slices.Contains(s.RemoveOnly, name)
		hasName := func(d schedulestore.ScheduleDefinition) bool { return d.Name == name }
		return isSpared || slices.ContainsFunc(s.Schedules, hasName)
	})
	for _, d := range s.Schedules {
		r := all[d.Name]
		switch {
		case r.Name == "":
			replacesPaused := slices.ContainsFunc(removed, func(name string) bool { return all[name].Paused && isSameLine(all[name].ScheduleDefinition, d) })
			r.Paused = replacesPaused || slices.Contains(app.Paused, d.Name)
			done.Added = append(done.Added, d)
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
		writes[name] = schedulestore.ScheduleRecord{}
		done.Removed = append(done.Removed, all[name].ScheduleDefinition)
		if all[name].Paused {
			app.Paused = append(app.Paused, name)
		}
	}
	return writes
}

// isSameLine reports whether two schedules may be the same crontab entry, before and after an edit of its
// command. Unless the entry has the option name, its schedule is called FILE.COMMAND.HOST, so the edit changes
// the name. The file, the queue and the times must be the same.
func isSameLine(a, b schedulestore.ScheduleDefinition) bool {
	file, _, _ := strings.Cut(a.Name, ".")
	return cronqueue.Is(a.Queue) && a.Queue == b.Queue && a.Cron == b.Cron && strings.HasPrefix(b.Name, file+".")
}

// conflict is a queue.ErrWrongState with its own text.
type conflict string

func (e conflict) Error() string { return string(e) }
func (conflict) Unwrap() error   { return queue.ErrWrongState }
