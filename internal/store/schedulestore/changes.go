package schedulestore

import (
	"context"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/store"
)

// Changes brings a copy of the schedules up to date.
type Changes struct {
	Version string                    // of the copy after these changes
	Records map[string]ScheduleRecord // by name; the zero value for a removed schedule
	IsAll   bool                      // Records has all schedules, so any other schedule was removed
}

// ChangesSince returns the schedules that have changed since an earlier version. For "" it returns all schedules.
//
// set_schedule_version in lua/prelude.lua lists the newest versions, each with the names that it has changed. All
// schedules are read unless that list leads from the known version to the present one. It does not if the caller is
// far behind, if Redis has lost the known version, or if a version was written without the list, as DeclareSet and
// release 1.9 do.
func (c Store) ChangesSince(ctx context.Context, known string) (Changes, error) {
	values, err := c.Redis.HMGet(ctx, c.Keys.Shared("meta"), "schedules", "schedule changes").Result()
	if err != nil {
		return Changes{}, store.WrapError("read schedules", err)
	}
	out := Changes{Version: store.Reply(values).Str(0), Records: map[string]ScheduleRecord{}}
	names, isListed := namesBetween(store.Reply(values).Str(1), known, out.Version)
	if !isListed {
		out.IsAll = true
		out.Records, err = c.Schedules(ctx)
		return out, err
	}
	if len(names) > 0 {
		values, err = c.Redis.HMGet(ctx, c.Keys.Shared("schedules"), names...).Result()
	}
	for i, name := range names {
		out.Records[name] = parseSchedule(name, store.Reply(values).Str(i))
	}
	return out, store.WrapError("read schedules", err)
}

// namesBetween returns the names in the lines "VERSION NAME..." that follow the line of the known version.
func namesBetween(list, known, present string) (names []string, isListed bool) {
	newest := ""
	for line := range strings.SplitSeq(list, "\n") {
		words := strings.Split(line, " ")
		if isListed {
			names = append(names, words[1:]...)
		}
		newest = words[0]
		isListed = isListed || newest == known
	}
	slices.Sort(names)
	return slices.Compact(names), isListed && known != "" && newest == present
}
