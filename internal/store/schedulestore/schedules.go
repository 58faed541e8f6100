package schedulestore

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/redis/rediscluster"
	"github.com/kelpiehq/kelpie/internal/store"
)

// A schedule must fire whichever node is the sweeper, so its definition is stored in Redis. The shared hash
// "schedules" contains a ScheduleRecord for each name. The shared hash "apps" contains the sets of schedules that
// nodes declare, and the sweeper turns those sets into records.
//
// Each change of a record, and each new set, writes a new version into the field "schedules" of the shared hash
// "meta". If an operator pauses a schedule at 00:59:58, the sweeper finds another version in its next step, reads
// that record again (see ChangesSince), and does not fire the tick 01:00.
//
// The version is a random text, because a counter could repeat a value after Redis has lost writes.

// MaxSchedules is the most schedules of a namespace.
const MaxSchedules = 10_000

// ScheduleDefinition is a valid schedule with its defaults filled in.
type ScheduleDefinition struct {
	Name    string `json:"name"`
	Cron    string `json:"cron"`
	Zone    string `json:"zone"`
	Missed  string `json:"missed"`
	Overlap string `json:"overlap"`
	Queue   string `json:"queue"`
	Header  string `json:"header"` // the header of its jobs; a newline marks where Fire inserts each job's times
	Payload []byte `json:"payload,omitempty"`
}

// JobHeader returns the options of the schedule's jobs, such as their kind and expiry.
func (d ScheduleDefinition) JobHeader() jobdata.Header { return jobdata.ParseScheduleHeader(d.Header) }

// ScheduleRecord is a schedule that is in force. The zero value means no schedule.
type ScheduleRecord struct {
	ScheduleDefinition
	App      string `json:"app,omitempty"`
	Revision string `json:"revision,omitempty"`
	Paused   bool   `json:"paused,omitempty"`
	Start    int64  `json:"start"` // Unix ms; the intervals of @every count from this time
	From     int64  `json:"from"`  // Unix ms; only later ticks fire. A pause, a resume and new times move it
}

// Define replaces the definition and the owner of a record, and keeps its pause. If the cron expression, the
// zone or the queue changes, ticks count from now (in Unix ms), so that the schedule does not catch up on past
// ticks of its new definition.
func (r *ScheduleRecord) Define(d ScheduleDefinition, app, revision string, now int64) {
	if r.Cron != d.Cron || r.Zone != d.Zone || r.Queue != d.Queue {
		r.Start, r.From = now, now
	}
	r.ScheduleDefinition, r.App, r.Revision = d, app, revision
}

// text returns the stored form, which is "" for the zero value.
func (r ScheduleRecord) text() string {
	if r.Name == "" {
		return ""
	}
	text, _ := json.Marshal(r) // plain fields: cannot fail
	return string(text)
}

// parseSchedule parses a stored record, and returns the zero value for "". For an unreadable record it returns
// only the name. Such a schedule never fires, but an operator can still list, replace and remove it.
func parseSchedule(name, text string) (r ScheduleRecord) {
	if text == "" {
		return r
	}
	if json.Unmarshal([]byte(text), &r) != nil {
		r = ScheduleRecord{}
	}
	r.Name = name
	return r
}

// Schedule returns one record, or the zero value.
func (c Store) Schedule(ctx context.Context, name string) (ScheduleRecord, error) {
	text, err := c.Redis.HGet(ctx, c.Keys.Shared("schedules"), name).Result()
	if store.IsNil(err) {
		err = nil
	}
	return parseSchedule(name, text), err
}

// Schedules returns all records by name.
func (c Store) Schedules(ctx context.Context) (map[string]ScheduleRecord, error) {
	texts, err := c.scheduleTexts(ctx)
	return parseSchedules(texts), store.WrapError("read schedules", err)
}

func parseSchedules(texts map[string]string) map[string]ScheduleRecord {
	all := make(map[string]ScheduleRecord, len(texts))
	for name, text := range texts {
		all[name] = parseSchedule(name, text)
	}
	return all
}

// scheduleTexts returns the unparsed records by name. It reads the hash in pages, so that thousands of
// schedules do not stall Redis.
func (c Store) scheduleTexts(ctx context.Context) (map[string]string, error) {
	all := map[string]string{}
	for cursor := uint64(0); ; {
		page, next, err := rediscluster.Whole(c.Redis).HScan(ctx, c.Keys.Shared("schedules"), cursor, "", 200).Result()
		for pair := range slices.Chunk(page, 2) {
			all[pair[0]] = pair[1]
		}
		cursor = next
		if err != nil || cursor == 0 {
			return all, err
		}
	}
}

// ScheduleVersion returns the version of the schedules and the time of Redis.
func (c Store) ScheduleVersion(ctx context.Context) (string, time.Time, error) {
	pipe := c.Pipeline()
	version, now := pipe.HGet(ctx, c.Keys.Shared("meta"), "schedules"), pipe.Time(ctx)
	err := store.PipelineError(pipe.Exec(ctx))
	return version.Val(), now.Val(), store.WrapError("read schedules", err)
}

// ChangeSchedule reads a record, lets change edit it, and writes it back. change gets the zero value if the
// schedule does not exist, and removes the schedule by setting the zero value. now is the time of Redis in Unix
// ms.
//
// If another caller has changed the record in between, ChangeSchedule starts again, so that a deploy cannot
// undo a concurrent pause. change may therefore be called several times. The history of a schedule (see Fired)
// is stored with its queue, so it is deleted when the schedule is removed or gets another queue.
func (c Store) ChangeSchedule(ctx context.Context, name string, change func(r *ScheduleRecord, now int64) error) error {
	for {
		pipe := c.Pipeline()
		old, now := pipe.HGet(ctx, c.Keys.Shared("schedules"), name), pipe.Time(ctx)
		if err := store.PipelineError(pipe.Exec(ctx)); err != nil {
			return err
		}
		r := parseSchedule(name, old.Val())
		oldQueue := r.Queue
		if err := change(&r, now.Val().UnixMilli()); err != nil {
			return err
		}
		text := r.text()
		if text == old.Val() {
			return nil
		}
		switch reply, err := c.Run(ctx, store.DefineScript, jobdata.SharedName, name, old.Val(), text, rand.Text(), MaxSchedules); {
		case err != nil:
			return err
		case reply.Status() == "CHANGED":
			continue
		case reply.Status() == "LIMIT":
			return errTooManySchedules
		case oldQueue != "" && oldQueue != r.Queue:
			return c.Redis.HDel(ctx, c.Keys.Of(oldQueue, "fired"), firedFields(name)...).Err()
		}
		return nil
	}
}

// ScheduleSet is all schedules of one version of an app.
type ScheduleSet struct {
	ID   string // "<app> <hash>"; equal sets of one app have the same ID
	text []byte
}

// NewScheduleSet returns the set of these schedules. It sorts all by name in place, so that the ID does not
// depend on the order of the declarations.
func NewScheduleSet(app string, all []ScheduleDefinition) ScheduleSet {
	slices.SortFunc(all, func(a, b ScheduleDefinition) int { return cmp.Compare(a.Name, b.Name) })
	text, _ := json.Marshal(all) // plain fields: cannot fail
	return ScheduleSet{fmt.Sprintf("%s %.8x", app, sha256.Sum256(text)), text}
}

// DeclareSet stores a set unless Redis already contains it, and changes the version so that the sweeper notices
// the new set. It also works while Redis is full.
func (c Store) DeclareSet(ctx context.Context, s ScheduleSet) error {
	found, err := c.Redis.HExists(ctx, c.Keys.Shared("apps"), s.ID).Result()
	if err == nil && !found {
		err = c.ForceTx(ctx, func(pipe store.Pipe) {
			pipe.HSet(ctx, c.Keys.Shared("apps"), s.ID, s.text)
			pipe.HSet(ctx, c.Keys.Shared("meta"), "schedules", rand.Text())
		})
	}
	return store.WrapError("declare schedules", err)
}

// SetIDs returns the ids of the declared sets.
func (c Store) SetIDs(ctx context.Context) ([]string, error) {
	ids, err := c.Redis.HKeys(ctx, c.Keys.Shared("apps")).Result()
	return ids, store.WrapError("read schedules", err)
}

// ReadSet returns the schedules of a declared set.
func (c Store) ReadSet(ctx context.Context, id string) (all []ScheduleDefinition, err error) {
	text, err := c.Redis.HGet(ctx, c.Keys.Shared("apps"), id).Bytes()
	if err == nil {
		err = json.Unmarshal(text, &all)
	}
	return all, store.WrapError("read the schedules of app "+id, err)
}

// DeleteSet deletes a declared set. Records that were made from it stay.
func (c Store) DeleteSet(ctx context.Context, id string) error {
	return store.WrapError("delete unused schedules", c.Redis.HDel(ctx, c.Keys.Shared("apps"), id).Err())
}
