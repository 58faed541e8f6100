package jobs

import (
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/queue"
)

// scheduleView is the JSON of a schedule in a list.
type scheduleView struct {
	Name         string    `json:"name"`
	Cron         string    `json:"cron"`
	Zone         string    `json:"zone"`
	Kind         string    `json:"kind"`
	Queue        string    `json:"queue"`
	Missed       string    `json:"missed"`
	Overlap      string    `json:"overlap"`
	App          string    `json:"app"`
	Revision     string    `json:"revision"`
	State        string    `json:"state"`
	Next         []string  `json:"next"`
	MissedTicks  int64     `json:"missed_ticks"`
	SkippedTicks int64     `json:"skipped_ticks"`
	Runs         []runView `json:"runs"`

	why string // follows State in text for people
}

type runView struct {
	Tick  string `json:"tick"`
	ID    string `json:"id"`
	State string `json:"state"`
}

func newScheduleView(s queue.ScheduleInfo) scheduleView {
	v := scheduleView{
		Name: s.Name, Cron: s.Cron, Zone: s.Zone, Kind: s.Job.Kind, Queue: s.Job.Queue, Missed: string(s.Missed), Overlap: string(s.Overlap),
		App: s.App, Revision: s.Revision, State: "active", Next: cli.Map(s.Upcoming, formatTick), MissedTicks: s.MissedTicks, SkippedTicks: s.SkippedTicks,
		Runs: cli.Map(s.Runs, func(r queue.ScheduleRun) runView {
			return runView{formatTick(r.Tick), r.JobID, cmp.Or(string(r.State), "deleted")}
		}),
	}
	switch {
	case s.Broken != "":
		v.State, v.why = "broken", ": "+s.Broken
	case s.Paused:
		v.State = "paused"
	case s.Overdue > 0:
		v.State, v.why = "overdue", " by "+cli.FormatDuration(s.Overdue)+`; check "kelpie sweeper" and "kelpie doctor"`
	}
	return v
}

func (v scheduleView) row() []string {
	next, last := v.State, runView{Tick: "-", State: "-"}
	if v.State == "active" && len(v.Next) > 0 {
		next = v.Next[0]
	}
	if len(v.Runs) > 0 {
		last = v.Runs[0]
	}
	return []string{v.Name, v.Cron, v.Zone, v.Kind, cmp.Or(v.App, "-"), next, last.Tick, last.State}
}

// scheduleDetail is the JSON of one schedule.
type scheduleDetail struct {
	scheduleView
	Priority      int             `json:"priority"`
	MaxAttempts   int             `json:"max_attempts"`
	TimeoutMS     int64           `json:"timeout_ms"`
	RetentionMS   int64           `json:"retention_ms"`
	ExpiresMS     int64           `json:"expires_ms"`
	Payload       json.RawMessage `json:"payload,omitempty"`
	PayloadBase64 []byte          `json:"payload_base64,omitempty"`
}

func newScheduleDetail(s queue.ScheduleInfo) scheduleDetail {
	j := s.Job
	d := scheduleDetail{
		scheduleView: newScheduleView(s), Priority: *j.Priority, MaxAttempts: j.MaxAttempts,
		TimeoutMS: j.Timeout.Milliseconds(), RetentionMS: j.Retention.Milliseconds(), ExpiresMS: j.Expires.Milliseconds(),
	}
	if utf8.Valid(j.Payload) && json.Valid(j.Payload) {
		d.Payload = j.Payload
	} else {
		d.PayloadBase64 = j.Payload
	}
	return d
}

// scheduleText describes one schedule for people.
func scheduleText(s queue.ScheduleInfo) string {
	var lines []string
	add := func(name string, values ...string) {
		if len(values) == 0 {
			values = []string{"-"}
		}
		for _, value := range values {
			lines, name = append(lines, fmt.Sprintf("%-14s%s", name, cli.OneLine(value))), ""
		}
	}
	v := newScheduleView(s)
	add("name", v.Name)
	add("state", v.State+v.why)
	add("cron", v.Cron)
	add("zone", v.Zone)
	if v.App != "" {
		add("app", v.App+", revision "+v.Revision)
	}
	add("missed", v.Missed+" ("+cli.Plural(int(v.MissedTicks), "tick", "ticks")+" given up)")
	add("overlap", v.Overlap+" ("+cli.Plural(int(v.SkippedTicks), "tick", "ticks")+" skipped)")
	add("kind", v.Kind)
	add("queue", v.Queue)
	add("priority", fmt.Sprint(*s.Job.Priority))
	add("max attempts", fmt.Sprint(s.Job.MaxAttempts))
	add("timeout", s.Job.Timeout.String())
	add("retention", s.Job.Retention.String())
	if s.Job.Expires > 0 {
		add("expires", s.Job.Expires.String())
	}
	add("payload", payloadText(queue.Record{Payload: s.Job.Payload}))
	add("next", v.Next...)
	add("runs", cli.Map(v.Runs, func(r runView) string { return r.Tick + "  " + r.ID + "  " + r.State })...)
	return strings.Join(lines, "\n")
}
