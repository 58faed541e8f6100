package life

import (
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// A queue with a capacity refuses new jobs of producers while it is full. With a capacity of 100, an enqueue must
// be refused if 100 jobs are waiting, delayed or active, and must not be refused as full if 99 are. Jobs of
// schedules and flows are stored even in a full queue. The model counts the unfinished ("open") jobs itself, and
// checks each stored or refused job against that count.

// open returns 1 if the job counts toward the capacity, and otherwise 0.
func (j Job) open() int {
	if j.waits() || j.Place == Active {
		return 1
	}
	return 0
}

func (c counts) isFull() bool { return c.capacity > 0 && c.open >= c.capacity }

// checkRoom checks that a full queue stores only jobs of schedules and flows.
func (q *Queue) checkRoom(m history.Move) {
	exempt := q.step.Script != "enqueue" || strings.HasPrefix(m.ID, history.FlowJobPrefix)
	if q.counts.isFull() && !exempt && !q.blind {
		q.violated(Capacity, m.ID, "it was stored beside %d open jobs, with a capacity of %d", q.counts.open, q.counts.capacity)
	}
}

// full checks an enqueue that was refused as full: the queue must have been at its capacity, and the job must not
// belong to a flow.
func (q *Queue) full(m history.Move) {
	q.counts.totals.Refused++
	switch {
	case strings.HasPrefix(m.ID, history.FlowJobPrefix):
		q.violated(Capacity, m.ID, "it was refused, but it belongs to a flow")
	case !q.counts.isFull() && !q.blind:
		q.violated(Capacity, m.ID, "it was refused beside %d open jobs, with a capacity of %d", q.counts.open, q.counts.capacity)
	}
}
