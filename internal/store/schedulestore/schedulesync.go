package schedulestore

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// This file stores synced schedules, which belong to an app that runs no nodes and sends its whole list of
// schedules instead (see scheduler.Sync). When the app shop syncs revision 8, each of its records gets an empty
// App and the Revision "shop 8". App stays empty because it names an app whose nodes declare the schedule.

// SyncedBy returns the app that has synced the schedule, and its revision. Both are "" for other
// schedules.
func (r ScheduleRecord) SyncedBy() (app, revision string) {
	if r.App == "" {
		app, revision, _ = strings.Cut(r.Revision, " ")
	}
	return app, revision
}

// DefineSynced is Define for a synced schedule.
func (r *ScheduleRecord) DefineSynced(d ScheduleDefinition, app, revision string, now int64) {
	r.Define(d, "", app+" "+revision, now)
}

// SyncedApp is the state of an app after its last sync. Redis stores it as JSON in the field "synced APP" of
// the shared hash meta. It stays when the app has no schedules left, so that an older revision is still
// recognized.
type SyncedApp struct {
	Revision string   `json:"revision"`
	Set      string   `json:"set"`              // ScheduleSet.ID
	Paused   []string `json:"paused,omitempty"` // names of schedules that were removed while paused
}

// SyncPlan decides what a sync changes. It gets the stored schedules, edits the state of the app, and returns
// the records to write, by name. A zero record removes a schedule. If the map is nil, nothing is written, not
// even the state. now is the time of Redis in ms.
type SyncPlan func(app *SyncedApp, all map[string]ScheduleRecord, now int64) (map[string]ScheduleRecord, error)

// SyncSchedules reads the schedules, asks plan for the changes, and writes them in one atomic step. After a
// concurrent change it starts again, so plan may be called several times.
//
// If there are names, the plan promises to change only the schedules with these names, and may get only those.
// That matters in a fleet: if each of 400 hosts read all 10,000 schedules to sync its own 25, the work would grow
// with the square of the fleet.
func (c Store) SyncSchedules(ctx context.Context, app string, names []string, plan SyncPlan) error {
	for {
		if again, err := c.trySync(ctx, app, names, plan); !again {
			return store.WrapError("sync the schedules of app "+app, err)
		}
	}
}

// trySync makes one attempt of SyncSchedules. It passes the old state of the app and the old text of each
// written record to lua/sync.lua, which writes nothing if one of them has changed. again is true in that case.
func (c Store) trySync(ctx context.Context, app string, names []string, plan SyncPlan) (again bool, err error) {
	field := "synced " + app
	// Read the state first. If another sync of the app runs during the reads below, the script then notices
	// that.
	old, err := c.Redis.HGet(ctx, c.Keys.Shared("meta"), field).Result()
	if err != nil && !store.IsNil(err) {
		return false, err
	}
	texts, err := c.textsForSync(ctx, app, names, old == "")
	if err != nil {
		return false, err
	}
	now, err := c.Now(ctx)
	if err != nil {
		return false, err
	}
	var state SyncedApp
	_ = json.Unmarshal([]byte(old), &state) // a missing or unreadable state has no revision, so any sync replaces it
	all := parseSchedules(texts)
	writes, err := plan(&state, all, now.UnixMilli())
	if err != nil || writes == nil {
		return false, err
	}
	text, _ := json.Marshal(state) // plain fields: cannot fail
	args, history := []any{field, old, text, rand.Text(), MaxSchedules}, c.Pipeline()
	isChange := string(text) != old
	for name, r := range writes {
		record := r.text()
		isChange = isChange || record != texts[name]
		args = append(args, name, texts[name], record)
		if queue := all[name].Queue; queue != "" && queue != r.Queue {
			history.HDel(ctx, c.Keys.Of(queue, "fired"), firedFields(name)...)
		}
	}
	// Each agent (the worker that runs a host's crontabs) repeats its sync every hour and after each outage. A
	// write would give the schedules a new version, and the sweeper and every node would then look for changes.
	if !isChange {
		return false, nil
	}
	switch reply, err := c.Run(ctx, store.SyncScript, jobdata.SharedName, args...); {
	case err != nil:
		return false, err
	case reply.Status() == "CHANGED":
		return true, nil
	case reply.Status() == "LIMIT":
		return false, errTooManySchedules
	}
	// Delete the histories of the schedules that have left their queues. An error is ignored, because the sync
	// is done, and a leftover history starts no job.
	_, _ = history.Exec(ctx)
	return false, nil
}

// textsForSync returns the unparsed records with the given names, or all records if there are no names.
//
// It also returns all records if the app exists but owns none of the named schedules. The plan checks that the
// caller may use the queues of the app's schedules. If it saw none of them, the token of one host could change the
// revision of another host's app.
func (c Store) textsForSync(ctx context.Context, app string, names []string, isNewApp bool) (map[string]string, error) {
	if len(names) == 0 {
		return c.scheduleTexts(ctx)
	}
	values, err := c.Redis.HMGet(ctx, c.Keys.Shared("schedules"), names...).Result()
	if err != nil {
		return nil, err
	}
	texts, ownsOne := map[string]string{}, false
	for i, name := range names {
		if text := store.Reply(values).Str(i); text != "" {
			texts[name] = text
			owner, _ := parseSchedule(name, text).SyncedBy()
			ownsOne = ownsOne || owner == app
		}
	}
	if !isNewApp && !ownsOne {
		return c.scheduleTexts(ctx)
	}
	return texts, nil
}

var errTooManySchedules = fmt.Errorf("a namespace can have at most %d schedules%w", MaxSchedules, jobdata.BadInput)
