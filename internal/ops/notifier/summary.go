package notifier

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"

	"github.com/kelpiehq/kelpie/internal/features/queuecontrol"
	"github.com/kelpiehq/kelpie/internal/features/scheduler"
	"github.com/kelpiehq/kelpie/internal/ops/overview"
	"github.com/kelpiehq/kelpie/internal/rules/lateness"
	"github.com/kelpiehq/kelpie/queue"
)

// This file reports the lost ticks of crontab entries that are too few for a problem. The operator should learn of
// each lost tick, but a reboot must wake nobody. So these "short gaps" are collected, and sent at most once a day,
// between 09:00 and 17:00.
//
// Suppose that web1 reboots at 03:00, and that its entry for each minute loses two ticks. At 09:00 in the time zone of
// that entry, a summary names them. The ticks of a reboot at 14:00 wait for the summary of the next morning.

const (
	dayBegins, dayEnds = 9, 17 // the hours between which a summary is sent
	summaryEvery       = 24 * time.Hour
	namedInSummary     = 20
)

// summary is the part of the record for short gaps.
type summary struct {
	Sent time.Time          `json:"sent,omitzero"`
	Lost map[string]lostRow `json:"lost,omitempty"` // by schedule
}

// lostRow has the ticks that one schedule has lost since the last summary.
type lostRow struct {
	Ticks int       `json:"ticks,omitempty"` // 0 after the summary, for as long as the schedule still lists the gap
	First time.Time `json:"first,omitzero"`
	Last  time.Time `json:"last"` // the newest tick that was counted, with the offset of the schedule's zone
}

// summarize adds the new short gaps of a snapshot to a summary. It also returns the message if that is due.
func (h *history) summarize(old summary, s *overview.Snapshot, namespace string) (next summary, due []message) {
	next = summary{Sent: old.Sent, Lost: maps.Clone(old.Lost)}
	if s.Counting.Schedules || len(s.Away) > 0 { // schedules may be missing
		return next, nil
	}
	maps.DeleteFunc(next.Lost, func(name string, row lostRow) bool {
		info := s.Schedule(name)
		return row.Ticks == 0 && (info == nil || len(queuecontrol.Private.Watch(info).Short) == 0)
	})
	for i := range s.Schedules {
		if info := &s.Schedules[i]; len(queuecontrol.Private.Watch(info).Short) > 0 && !scheduler.IsAway(info, s.Served.Live) {
			h.countGaps(&next, info, s)
		}
	}
	names := slices.DeleteFunc(slices.Sorted(maps.Keys(next.Lost)), func(name string) bool { return next.Lost[name].Ticks == 0 })
	isDay := slices.ContainsFunc(names, func(name string) bool {
		hour := s.At.In(next.Lost[name].Last.Location()).Hour()
		return dayBegins <= hour && hour < dayEnds
	})
	if !isDay || s.At.Sub(next.Sent).Abs() < summaryEvery {
		return next, nil
	}
	due = append(due, summaryMessage(names, next.Lost, namespace))
	next.Sent = s.At
	for _, name := range names {
		next.Lost[name] = lostRow{Last: next.Lost[name].Last}
	}
	return next, due
}

// countGaps adds the gaps of a schedule that are new. As for the problem "missed", a gap counts only after two minutes,
// because its host may still report that it has run these ticks by itself.
func (h *history) countGaps(to *summary, info *queue.ScheduleInfo, s *overview.Snapshot) {
	for _, gap := range queuecontrol.Private.Watch(info).Short {
		row := to.Lost[info.Name]
		if !gap.Last.After(row.Last) {
			continue
		}
		first := h.see(fmt.Sprint("short gap of ", info.Name, gap.Last.Unix()), s.At)
		if s.At.Add(-s.SchedulesAge).Sub(first) < lateness.ForReports {
			return
		}
		if !gap.First.After(row.Last) { // a gap that was counted has grown
			gap.First, gap.Ticks = gap.Last, 1
		}
		if row.Ticks == 0 {
			row.First = gap.First
		}
		row.Ticks, row.Last = row.Ticks+gap.Ticks, gap.Last
		if to.Lost == nil {
			to.Lost = map[string]lostRow{}
		}
		to.Lost[info.Name] = row
	}
}

func summaryMessage(names []string, lost map[string]lostRow, namespace string) message {
	const layout = "2006-01-02 15:04 -07:00"
	var rows []string
	for _, name := range names[:min(len(names), namedInSummary)] {
		row := lost[name]
		text := fmt.Sprintf("%s (%d from %s to %s)", name, row.Ticks, row.First.Format(layout), row.Last.Format(layout))
		if row.Ticks == 1 {
			text = fmt.Sprintf("%s (%s)", name, row.Last.Format(layout))
		}
		rows = append(rows, text)
	}
	if more := len(names) - namedInSummary; more > 0 {
		rows = append(rows, fmt.Sprintf("and %d more", more))
	}
	m := message{Event: "summary", ID: uuid.Must(uuid.NewV7()).String(), Namespace: namespace} // crypto/rand never fails
	m.Problem = overview.Problem{
		Key: "short-gaps", Title: "Crontab entries have lost a few ticks, as in a reboot.", Detail: strings.Join(rows, ", ") + ".",
		Advice: "if a tick must be made up for: kelpie schedules run NAME --tick TIME",
	}
	m.Text = plain(fmt.Sprintf("%s: %s %s [%s]", namespace, m.Title, m.Detail, m.Key)) + "\n> " + m.Advice
	return m
}
