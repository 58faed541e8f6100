package life

import (
	"strings"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// open is 1 if the job counts for the capacity, and else 0.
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

// full checks that an enqueue was refused only at the capacity.
func (q *Queue) full(m history.Move) {
	q.counts.totals.Refused++
	switch {
	case strings.HasPrefix(m.ID, history.FlowJobPrefix):
		q.violated(Capacity, m.ID, "it was refused, but it belongs to a flow")
	case !q.counts.isFull() && !q.blind:
		q.violated(Capacity, m.ID, "it was refused beside %d open jobs, with a capacity of %d", q.counts.open, q.counts.capacity)
	}
}
