package jobs

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/cmd/kelpie/internal/cli"
	"github.com/kelpiehq/kelpie/internal/ops/view"
	"github.com/kelpiehq/kelpie/queue"
)

// "kelpie schedules list" and "show" print text for people unless --json is given. This file lays out that text: a
// table row for each schedule in the list, and one field on each line for "show". The history in "show" includes
// the gaps, which are ticks that started no job, so that an operator sees when a schedule did not run.

func scheduleRow(v view.Schedule) []string {
	next, last := v.State, view.ScheduleRun{Tick: "-", State: "-"}
	if v.State == "active" && len(v.Next) > 0 {
		next = v.Next[0]
	}
	if len(v.Runs) > 0 {
		last = v.Runs[0]
	}
	return []string{v.Name, v.Cron, v.Zone, v.Kind, cmp.Or(v.App, "-"), next, last.Tick, last.Outcome(), cmp.Or(v.Host, "-"), cmp.Or(fmt.Sprintf("%.60s", cli.OneLine(v.Command)), "-")}
}

// scheduleText returns the text of "kelpie schedules show" for one schedule.
func scheduleText(s queue.ScheduleInfo, problem string) string {
	var lines []string
	add := func(name string, values ...string) {
		if len(values) == 0 {
			values = []string{"-"}
		}
		for _, value := range values {
			lines, name = append(lines, fmt.Sprintf("%-14s%s", name, cli.OneLine(value))), ""
		}
	}
	v := view.ScheduleOf(s, problem)
	add("name", v.Name)
	add("state", v.State+v.Why)
	add("cron", v.Cron)
	add("zone", v.Zone)
	if v.App != "" {
		add("app", v.App+", revision "+v.Revision)
	}
	if v.Synced {
		add("set by", "a sync from the code of the app")
	}
	add("missed", v.Missed+" ("+cli.Plural(int(v.MissedTicks), "tick", "ticks")+" given up)")
	add("overlap", v.Overlap+" ("+cli.Plural(int(v.SkippedTicks), "tick", "ticks")+" skipped)")
	if v.Expect != "" {
		add("expect", v.Expect)
		add("last success", cmp.Or(v.LastSuccess, "-"))
	}
	if v.LateSince != "" {
		add("late since", v.LateSince+" ("+v.LateCause+")")
	}
	add("kind", v.Kind)
	add("queue", v.Queue)
	if s.Job.Group != "" {
		add("group", s.Job.Group)
	}
	if s.Job.Order != "" {
		add("order", string(s.Job.Order))
	}
	if !s.Job.Meta.IsZero() {
		add("meta", s.Job.Meta.String())
	}
	add("priority", fmt.Sprint(*s.Job.Priority))
	add("max attempts", fmt.Sprint(s.Job.MaxAttempts))
	if text := view.BackoffOf(s.Job.Backoff).Text(); text != "" {
		add("backoff", text)
	}
	add("timeout", s.Job.Timeout.String())
	add("retention", s.Job.Retention.String())
	if s.Job.Expires > 0 {
		add("expires", s.Job.Expires.String())
	}
	add("payload", payloadText(queue.Record{Payload: s.Job.Payload}))
	add("next", v.Next...)
	add("runs", cli.Map(view.RunsAndGaps(s.Runs, s.Gaps), func(row view.RunOrGap) string {
		if row.Gap != nil {
			return gapText(*row.Gap)
		}
		r := view.ScheduleRunOf(*row.Run)
		// Show the host that ran a crontab entry, and not the node that leased the job to its agent.
		r.Node = cmp.Or(v.Host, r.Node)
		return runText(r)
	})...)
	return strings.Join(lines, "\n")
}

func runText(r view.ScheduleRun) string {
	text := r.Tick + "  " + r.ID + "  " + r.Outcome()
	if r.DurationMS != nil {
		text += "  " + cli.FormatDuration(time.Duration(*r.DurationMS)*time.Millisecond) + " on " + r.Node
	}
	if r.StartedByHost {
		text += "  (started by its host)"
	}
	return text
}

func gapText(gap queue.ScheduleGap) string {
	if gap.Ticks == 1 {
		return view.FormatTick(gap.First) + "  no run"
	}
	return fmt.Sprintf("%s  no run for %d ticks, up to %s", view.FormatTick(gap.First), gap.Ticks, view.FormatTick(gap.Last))
}
