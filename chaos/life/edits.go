package life

import (
	"cmp"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// An operator can edit a job, or move it to another queue, with "kelpie jobs edit". A move is not atomic, and
// appears in the logs as three entries: the job leaves the old queue, which reserves its id; it arrives in the new
// queue; and it departs, which tells the old queue that the move is finished. The model checks each entry against
// the state of the one queue in whose log it stands. Package check follows the job across the queues.

// edit checks an edit that leaves the job in its queue. The job must be waiting, delayed or dead, and keeps that
// state. As an exception, a job that was delayed for lack of a handler may become waiting.
func (q *Queue) edit(m history.Move) {
	j := q.from(m, m.From)
	switch {
	case !j.waits() && j.Place != Dead:
		q.violated(Place, m.ID, "it was edited while it was %s", j.Place)
	case m.From == Delayed && m.To == Waiting:
		q.expedite(m)
	case m.To != m.From:
		q.violated(Place, m.ID, "an edit took it from %s to %q", m.From, m.To)
	}
}

// expedite makes a delayed job waiting before its due time. That is allowed only if the job was delayed because it
// found no handler.
func (q *Queue) expedite(m history.Move) {
	j := q.from(m, Delayed)
	if !j.Unserved && !q.blind {
		q.violated(Early, m.ID, "its delay was ended, but it did not wait for a handler")
	}
	q.wait(m, j, Waiting, 0)
}

// leave takes a job out of the queue for a move. Its id stays reserved.
func (q *Queue) leave(m history.Move) {
	q.from(m, Waiting, Delayed, Dead)
	q.put(m.ID, Job{Place: Cancelled, Until: m.Until, isLeaving: true})
}

// arrive stores a job that comes from another queue, or that returns because the other queue has refused it. The
// job may take the place of a reserved id.
func (q *Queue) arrive(m history.Move) {
	old := q.jobs[m.ID]
	switch {
	case q.blind:
	case old.Kept() != m.From:
		q.violated(Place, m.ID, "it arrived while its id was %s", cmp.Or(old.Kept(), "not reserved"))
	case old.isLeaving != (q.step.Script == "depart"):
		q.violated(Place, m.ID, "only a job that is on its way out returns, and no other arrives under its id")
	}
	q.put(m.ID, Job{Place: m.To, Due: m.Due, Max: m.Max, Spent: m.Spent, hasMoved: true})
}

// depart ends the move of a job that has arrived in the other queue.
func (q *Queue) depart(m history.Move) {
	if !q.jobs[m.ID].isLeaving && !q.blind {
		q.violated(Place, m.ID, "its move was ended, but it had not left")
	}
	q.put(m.ID, Job{Place: m.To, Until: m.Until})
}
