package scheduler

import (
	"crypto/rand"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/kelpiehq/kelpie/internal/store/schedulestore"
)

// fill copies the schedule s0 until there are n schedules.
func (w *world) fill(n int) {
	w.set(minutely("s0"))
	key := w.store.Keys.Shared("schedules")
	record := w.redis.HGet(key, "s0")
	for i := 1; i < n; i++ {
		w.redis.HSet(key, fmt.Sprint("s", i), record)
	}
}

// pauseAsRelease19 writes the record and the version, but not the list of changes.
func (w *world) pauseAsRelease19(name string) {
	key := w.store.Keys.Shared("schedules")
	w.redis.HSet(key, name, strings.Replace(w.redis.HGet(key, name), "{", `{"paused":true,`, 1))
	w.redis.HSet(w.store.Keys.Shared("meta"), "schedules", rand.Text())
}

func TestAChangeOfOneScheduleReadsNoOthers(t *testing.T) {
	w := newWorld(t)
	w.fill(schedulestore.MaxSchedules - 1)
	w.at(0)
	for _, step := range []struct {
		what   string
		change func()
		active int
	}{
		{"a pause", func() { w.must(w.client.PauseSchedule(t.Context(), "s7")) }, 9998},
		{"a resume", func() { w.must(w.client.ResumeSchedule(t.Context(), "s7")) }, 9999},
		{"a new schedule", func() { w.set(minutely("new")) }, 10_000},
		{"a removal", func() { w.must(w.client.RemoveSchedule(t.Context(), "s8")) }, 9999},
	} {
		before, untouched := w.redis.CommandCount(), w.entries[5000].Name
		// Only a read of all schedules would notice this.
		w.redis.HSet(w.store.Keys.Shared("schedules"), untouched, "damaged")
		step.change()
		w.refreshed = time.Now()
		w.at(0)
		commands := w.redis.CommandCount() - before
		t.Logf("%s: %d commands", step.what, commands)
		if commands > 100 {
			t.Errorf("%s: want at most 100 commands", step.what)
		}
		w.want("active schedules after "+step.what, len(w.entries), step.active)
	}
}

func TestTheCopyOfTheSchedulesFollowsEachWriter(t *testing.T) {
	pause := func(w *world, name string) { w.must(w.client.PauseSchedule(t.Context(), name)) }
	for name, change := range map[string]func(w *world){
		"several changes between two steps": func(w *world) { pause(w, "s1"); pause(w, "s2"); w.set(minutely("new")) },
		"release 1.9":                       func(w *world) { w.pauseAsRelease19("s1") },
		"release 1.9 first":                 func(w *world) { w.pauseAsRelease19("s1"); pause(w, "s2") },
		"release 1.9 in between":            func(w *world) { pause(w, "s1"); w.pauseAsRelease19("s2"); pause(w, "s3") },
		"release 1.9 last":                  func(w *world) { pause(w, "s1"); w.pauseAsRelease19("s2") },
		"a sync":                            func(w *world) { w.sync(w.syncOf("1", "a", "b"), "1 +a +b"); w.sync(w.syncOf("2", "b"), "2 -a =b") },
		"more changes than the list has room for": func(w *world) {
			for i := range 300 {
				pause(w, fmt.Sprint("s", i))
			}
		},
		"a sync with more names than that": func(w *world) {
			var names []string
			for i := range 200 {
				names = append(names, fmt.Sprintf("a%050d", i))
			}
			_, err := w.syncOf("1", names...).Apply(t.Context(), w.store.Store)
			w.must(err)
		},
		"Redis has lost everything": func(w *world) { w.redis.FlushAll(); w.set(minutely("new")) },
	} {
		w := newWorld(t)
		w.fill(310)
		w.at(0)
		change(w)
		w.at(0)
		stored, err := w.store.Schedules(t.Context())
		w.must(err)
		if !reflect.DeepEqual(w.records, stored) {
			t.Errorf("%s: the copy differs from the stored schedules", name)
		}
		active := 0
		for _, r := range stored {
			if !r.Paused {
				active++
			}
		}
		w.want(name+": active schedules", len(w.entries), active)
		if list := w.redis.HGet(w.store.Keys.Shared("meta"), "schedule changes"); len(list) > 8000 {
			t.Errorf("%s: the list of changes has %d bytes", name, len(list))
		}
	}
}
