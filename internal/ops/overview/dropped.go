package overview

import (
	"fmt"
	"strings"
	"time"

	"github.com/kelpiehq/kelpie/internal/store"
)

// droppedFor is how long the drop of young dead jobs is a problem. After that time trim.lua counts anew.
const droppedFor = 24 * time.Hour

// youngDrops are the dead jobs that the sweeper has lately dropped before they were 7 days old.
type youngDrops struct {
	jobs int64
	last time.Time
}

func parseYoungDrops(meta map[string]string) youngDrops {
	jobs, ms, _ := strings.Cut(meta["young_drops"], " ")
	return youngDrops{store.ParseInt(jobs), time.UnixMilli(store.ParseInt(ms))}
}

func (s *Snapshot) dropped(q *Queue) *Problem {
	d := q.youngDrops
	if d.jobs == 0 || s.At.Sub(d.last)+q.Ahead >= droppedFor {
		return nil
	}
	return &Problem{
		Rule: RuleDropped, Action: ActionQueue, Jobs: d.jobs,
		Title: fmt.Sprintf("Queue %s has lost %s younger than 7 days.", q.Name, count(d.jobs, "dead job")),
		Detail: "The sweeper drops such jobs above ten times the limit of dead jobs, or above the limit while Redis uses over 70 % of its memory. " +
			"Its log has their ids. The last one went at " + d.last.UTC().Format("15:04 MST") + ".",
		Advice: fmt.Sprintf("retry or purge the others: kelpie dead summary -q %s; to keep more: kelpie queues limit %[1]s --dead N; then: kelpie silence dropped:%[1]s", q.Name),
	}
}
