package view

import (
	"cmp"
	"encoding/json"
	"slices"
	"time"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/internal/rules/cron"
	"github.com/kelpiehq/kelpie/internal/rules/cronqueue"
	"github.com/kelpiehq/kelpie/queue"
)

// Users look at a schedule to learn whether it fires and whether its jobs succeed. So its JSON combines the
// definition with the recent runs and the gaps. A tick is a time at which the schedule should start a job, and a
// gap is a series of ticks for which no job ran. Schedule is the short form for lists, and ScheduleDetail adds the
// options and the payload of the job.

// Schedule is the JSON of a schedule in a list.
type Schedule struct {
	Name         string        `json:"name"`
	Cron         string        `json:"cron"`
	Zone         string        `json:"zone"`
	Kind         string        `json:"kind"`
	Queue        string        `json:"queue"`
	Missed       string        `json:"missed"`
	Overlap      string        `json:"overlap"`
	Expect       string        `json:"expect,omitempty" doc:"A duration such as 2h0m0s, auto or off."`
	App          string        `json:"app"`
	Revision     string        `json:"revision"`
	Synced       bool          `json:"synced,omitempty" doc:"Its app sets it with a sync, not through nodes."`
	State        string        `json:"state" enum:"active,paused,overdue,broken"`
	Next         []string      `json:"next"`
	MissedTicks  int64         `json:"missed_ticks"`
	SkippedTicks int64         `json:"skipped_ticks"`
	Runs         []ScheduleRun `json:"runs"`
	Warning      string        `json:"warning,omitempty"` // why the expression looks mistaken
	Problem      string        `json:"problem,omitempty" doc:"Why the schedule needs an operator, for example because its last run is dead."`

	LastSuccess string `json:"last_success,omitempty" doc:"When the last successful run has ended."`
	LateSince   string `json:"late_since,omitempty" doc:"Only if expect has passed without a successful run."`
	LateCause   string `json:"late_cause,omitempty" enum:"waiting,still running,expired,cancelled,dead,given up,not fired,paused"`

	Gaps []ScheduleGap `json:"gaps,omitempty" doc:"The ticks that got no run, the oldest first. A gap stays for at least an hour, and until 20 later runs have started."`

	Host    string `json:"host,omitempty" doc:"Of a crontab's line, unless any host may run it."`
	Command string `json:"command,omitempty" doc:"The first 300 characters of a crontab's command. Only with the role payload."`

	Why string `json:"-"` // the text that follows State in output for people
}

// ScheduleRun is a job that a schedule has started.
type ScheduleRun struct {
	Tick  string `json:"tick"`
	ID    string `json:"id"`
	State string `json:"state" enum:"waiting,delayed,active,completed,dead,cancelled,deleted"`

	Expired    bool   `json:"expired,omitempty" doc:"It was cancelled because it could not start in time."`
	Node       string `json:"node,omitempty" doc:"Of the last attempt, while the job is active or kept. Not in lists of schedules."`
	DurationMS *int64 `json:"duration_ms,omitempty" doc:"Of the same attempt; so far, if it is active."`

	StartedByHost bool `json:"started_by_host,omitempty" doc:"The host of a crontab's line has started the run without a job, and this job reports it."`
}

// ScheduleGap is a series of consecutive ticks that got no run.
type ScheduleGap struct {
	First string `json:"first"`
	Last  string `json:"last"`
	Ticks int    `json:"ticks"`
}

// CatchUp is the JSON reply to a request to run missed ticks.
type CatchUp struct {
	Runs []ScheduleRun `json:"runs" doc:"The new jobs, the oldest tick first."`
	Left int           `json:"left" doc:"Missed ticks beyond the limit of one call. Repeat the call when the jobs have ended."`
}

// RunOrGap is one row in the history of a schedule. One of its fields is nil.
type RunOrGap struct {
	Run *queue.ScheduleRun
	Gap *queue.ScheduleGap
}

func (r RunOrGap) tick() time.Time {
	if r.Gap != nil {
		return r.Gap.Last
	}
	return r.Run.Tick
}

// RunsAndGaps merges the runs and the gaps of a schedule into one list, the latest tick first. Runs of the same
// tick keep their order. A gap is left out if each of its ticks has a listed job, such as an expired job, because
// that job tells more than the gap.
func RunsAndGaps(runs []queue.ScheduleRun, gaps []queue.ScheduleGap) (all []RunOrGap) {
	for i := range runs {
		all = append(all, RunOrGap{Run: &runs[i]})
	}
	for i, gap := range gaps {
		listed := map[int64]bool{}
		for _, run := range runs {
			if !run.Tick.Before(gap.First) && !run.Tick.After(gap.Last) {
				listed[run.Tick.UnixMilli()] = true
			}
		}
		if len(listed) < gap.Ticks {
			all = append(all, RunOrGap{Gap: &gaps[i]})
		}
	}
	slices.SortStableFunc(all, func(a, b RunOrGap) int { return b.tick().Compare(a.tick()) })
	return all
}

// ScheduleRunOf returns the JSON of a run.
func ScheduleRunOf(r queue.ScheduleRun) ScheduleRun {
	v := ScheduleRun{Tick: FormatTick(r.Tick), ID: r.JobID, State: cmp.Or(string(r.State), "deleted"), Expired: r.Expired, Node: r.Node, StartedByHost: r.StartedByHost}
	if r.Node != "" {
		v.DurationMS = new(r.Duration.Milliseconds())
	}
	return v
}

// CommandOf returns the command of a crontab entry, or "" for any other schedule. Only users with the role payload
// may see it.
func CommandOf(s queue.ScheduleInfo) (command string) {
	if cronqueue.Is(s.Job.Queue) {
		_ = json.Unmarshal(s.Job.Payload, &command) // the agent stores it as a string
	}
	return command
}

// ScheduleOf returns a schedule for a list. problem may be "".
func ScheduleOf(s queue.ScheduleInfo, problem string) Schedule {
	v := Schedule{
		Name: s.Name, Cron: s.Cron, Zone: s.Zone, Kind: s.Job.Kind, Queue: s.Job.Queue, Missed: string(s.Missed), Overlap: string(s.Overlap),
		App: cmp.Or(s.App, s.SyncedBy), Revision: s.Revision, Synced: s.SyncedBy != "",
		Host: cronqueue.Host(s.Job.Queue), Command: CommandOf(s),
		State: "active", Next: Map(s.Upcoming, FormatTick), MissedTicks: s.MissedTicks, SkippedTicks: s.SkippedTicks,
		Warning: cron.Warning(s.Cron), Problem: problem,
		Runs: Map(s.Runs, ScheduleRunOf), Expect: FormatExpect(s.Expect), LateCause: s.LateCause,
	}
	for _, gap := range s.Gaps {
		v.Gaps = append(v.Gaps, ScheduleGap{FormatTick(gap.First), FormatTick(gap.Last), gap.Ticks})
	}
	if !s.LastSuccess.IsZero() {
		v.LastSuccess = FormatTick(s.LastSuccess)
	}
	if !s.LateSince.IsZero() {
		v.LateSince = FormatTick(s.LateSince)
	}
	switch {
	case s.Broken != "":
		v.State, v.Why = "broken", ": "+s.Broken
	case s.Paused:
		v.State = "paused"
	case s.Overdue > 0:
		v.State, v.Why = "overdue", " by "+FormatDuration(s.Overdue)
		if problem == "" { // a problem has its own advice
			v.Why += `; check "kelpie sweeper" and "kelpie doctor"`
		}
	}
	return v
}

// ScheduleDetail is the JSON of one schedule.
type ScheduleDetail struct {
	Schedule
	Priority      int               `json:"priority"`
	MaxAttempts   int               `json:"max_attempts"`
	TimeoutMS     int64             `json:"timeout_ms"`
	RetentionMS   int64             `json:"retention_ms"`
	ExpiresMS     int64             `json:"expires_ms"`
	Payload       json.RawMessage   `json:"payload,omitempty"`
	PayloadBase64 []byte            `json:"payload_base64,omitempty"`
	Meta          map[string]string `json:"meta,omitempty" doc:"Only with the role payload."`
	Await         bool              `json:"await,omitempty"`
	Backoff
	Grouping
}

// ScheduleDetailOf returns a complete schedule.
func ScheduleDetailOf(s queue.ScheduleInfo, problem string) ScheduleDetail {
	j := s.Job
	d := ScheduleDetail{
		Schedule: ScheduleOf(s, problem), Priority: *j.Priority, MaxAttempts: j.MaxAttempts,
		TimeoutMS: j.Timeout.Milliseconds(), RetentionMS: j.Retention.Milliseconds(), ExpiresMS: j.Expires.Milliseconds(),
		Await: j.Await, Meta: j.Meta.Map(), Backoff: BackoffOf(j.Backoff), Grouping: Grouping{j.Group, j.Order},
	}
	if utf8.Valid(j.Payload) && json.Valid(j.Payload) {
		d.Payload = j.Payload
	} else {
		d.PayloadBase64 = j.Payload
	}
	return d
}

// FormatTick is the time of a tick, in the zone of its schedule.
func FormatTick(t time.Time) string { return t.Format(time.RFC3339) }

// FormatExpect returns the expect of a schedule as users write it, or "" if it has none.
func FormatExpect(d time.Duration) string {
	switch d {
	case 0:
		return ""
	case queue.ExpectAuto:
		return "auto"
	case queue.ExpectOff:
		return "off"
	}
	return d.String()
}

// Outcome is State, but tells an expired run from a cancelled one.
func (r ScheduleRun) Outcome() string {
	if r.Expired {
		return "expired"
	}
	return r.State
}
