package schedulestore

import (
	"context"
	"slices"
	"strings"

	"github.com/kelpiehq/kelpie/internal/store"
)

// The sweeper and the nodes keep a copy of the schedules in memory, and a namespace can have 10,000 schedules. To
// read them all again whenever one of them is paused would be wasteful. So Redis keeps a short list of the latest
// versions, each with the names of the schedules that it has changed. A reader that knows one of these versions
// reads only the schedules that have changed since.

// Changes contains what a reader needs to bring its copy of the schedules up to date.
type Changes struct {
	Version string                    // the version of the copy after these changes
	Records map[string]ScheduleRecord // by name; the zero value for a removed schedule
	IsAll   bool                      // Records has all schedules, so any other schedule was removed
}

// ChangesSince returns the schedules that have changed since the version known. For "" it returns all schedules.
//
// It also returns all schedules if the list of versions does not lead from known to the present version. That
// happens if the caller is far behind, if Redis has lost the known version, or if a version was written without an
// entry in the list, as DeclareSet and release 1.9 do. set_schedule_version in lua/prelude.lua writes the list.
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
