package view

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
	"github.com/kelpiehq/kelpie/internal/store/historystore"
)

// Kelpie keeps two records of the past, and users can fetch both as JSON. The audit log says who has changed what.
// The history of a queue counts its jobs over the last hour, day and week, for charts.

// Act is the JSON of an entry of the audit log. The type cannot be renamed, because a released OpenAPI schema has
// this name.
type Act struct {
	At     Time   `json:"at"`
	Who    string `json:"who" doc:"The name of a token, USER via TOKEN, cli:USER@HOST, node:NAME or http-open."`
	Action string `json:"action" doc:"Such as retry, pause, drain node or set schedule."`
	Queue  string `json:"queue"`
	Target string `json:"target" doc:"A job id, group, node, schedule or rule."`
	Jobs   int    `json:"jobs" doc:"How many jobs it changed."`
	Detail string `json:"detail" doc:"Such as the filter or the new limit."`
	Kind   string `json:"kind,omitempty" doc:"Of the one job or the schedule."`
	Job    string `json:"job,omitempty" doc:"The id of the one job that it changed or started."`
}

// AuditEntryOf returns the JSON of an entry of the audit log.
func AuditEntryOf(a store.AuditEntry) Act {
	return Act{Time(a.At), a.Who, a.What, a.Queue, a.Target, a.Count, a.Detail, a.Kind, a.Job}
}

// History is the JSON of the past of a queue, or of all queues.
type History struct {
	Until        Time          `json:"until" doc:"The end of the last minute that is counted."`
	StepMS       int64         `json:"step_ms"`
	WaitBoundsMS []int64       `json:"wait_bounds_ms,omitempty" doc:"The upper bounds of waits. The last bucket also counts longer ones."`
	Slots        []HistorySlot `json:"slots" doc:"The oldest first."`
}

// HistorySlot is the JSON of one step of a History.
type HistorySlot struct {
	At        Time    `json:"at" doc:"When the slot begins."`
	Enqueued  int64   `json:"enqueued"`
	Completed int64   `json:"completed"`
	Failed    int64   `json:"failed"`
	Retried   int64   `json:"retried"`
	Dead      int64   `json:"dead"`
	Stalled   int64   `json:"stalled"`
	Promoted  int64   `json:"promoted"`
	Cancelled int64   `json:"cancelled" doc:"Expired jobs included."`
	Waits     []int64 `json:"waits,omitempty" doc:"Jobs by how long they waited for their first attempt. Only for the range hour."`
}

// HistoryOf returns the JSON of a history. span is "day" or "week"; any other value means the last hour.
func HistoryOf(h historystore.History, span string) History {
	v := History{Until: Time(h.Until), Slots: []HistorySlot{}}
	s, long := map[string]historystore.Series{"day": h.Day, "week": h.Week}[span]
	if !long {
		s, v.WaitBoundsMS = h.Hour, Map(historystore.WaitBounds[:], time.Duration.Milliseconds)
	}
	v.StepMS = s.Step.Milliseconds()
	for i, c := range s.Slots {
		v.Slots = append(v.Slots, HistorySlot{Time(s.At(i)), c.Enqueued, c.Completed, c.Failed, c.Retried, c.Dead, c.Stalled, c.Promoted, c.Cancelled, nil})
		if !long {
			v.Slots[i].Waits = h.Waits[i][:]
		}
	}
	return v
}
