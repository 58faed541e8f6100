package life

import (
	"cmp"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
)

// Each entry of a queue's log lists moves, such as "claim of job 7". Queue.move passes each move to a method for
// its kind. Most of these methods follow one pattern: they look the job up with the method "from", which checks
// that the job is in a state that allows the move; they check the move's own rules; and they store the job's new
// state. Some checks are skipped in a "blind" queue, whose earlier log Redis has lost. This file covers the
// ordinary moves from the enqueue to the claim, and the actions of operators. endings.go covers the end of an
// attempt.

// moves maps a kind of move to the method that applies it. Queue.move handles the simplest kinds itself.
var moves = map[string]func(*Queue, history.Move){
	history.Store: (*Queue).store, history.Exists: (*Queue).exists, history.Promote: (*Queue).promote,
	history.Claim: (*Queue).claim, history.SpentOut: (*Queue).skipped, history.Later: (*Queue).skipped,
	history.Settle: (*Queue).settle, history.Stale: (*Queue).stale, history.Reclaim: (*Queue).reclaim,
	history.Revive: (*Queue).revive, history.Reschedule: (*Queue).reschedule, history.Remove: (*Queue).remove,
	history.Forget: (*Queue).forget, history.Drop: (*Queue).forget,
	history.TakeKey: (*Queue).takeKey, history.Duplicate: (*Queue).duplicate, history.Rewrite: (*Queue).replace,
	history.Release: (*Queue).release, history.Fire: (*Queue).tick,
	history.Full: (*Queue).full, history.Redo: (*Queue).redo, history.Reserve: (*Queue).reserve,
	history.SaveValue: (*Queue).save, history.Wake: (*Queue).wake,
	history.Expedite: (*Queue).expedite,
	evidence.Edit:    (*Queue).edit, evidence.Leave: (*Queue).leave, evidence.Arrive: (*Queue).arrive, evidence.Depart: (*Queue).depart,
	history.Orphan: (*Queue).repair, history.Stray: (*Queue).repair,
	history.Bye: (*Queue).endSession, history.Gone: (*Queue).endSession, history.Condemn: (*Queue).endSession,
}

// deferred is the move that cancels a job of a flow's undo step. The job stays cancelled until the work that it
// would undo has run again.
const deferred = "defer"

func (q *Queue) move(m history.Move) {
	switch m.What {
	case history.Cancel:
		q.counts.totals.Cancelled++
		q.end(m, q.from(m, Waiting, Delayed))
	case history.Expire:
		q.counts.totals.Expired++
		q.end(m, q.from(m, Waiting, Delayed))
	case deferred:
		q.end(m, q.from(m, Waiting, Delayed, Dead))
	case history.ToCancel:
		j := q.from(m, Active)
		j.Marked = true
		q.put(m.ID, j)
	case history.Pause, history.Resume:
		q.counts.paused = m.What == history.Pause
	case history.Limit:
		q.counts.limit = m.Max
	case history.Capacity:
		q.counts.capacity = m.Max
	case history.Retire:
		q.retire()
	default:
		if do := moves[m.What]; do != nil {
			do(q, m)
		}
	}
}

// from returns the job that a move changes. The job must be in one of the given places (states). Otherwise the
// method reports a violation, and returns the job as if it were in the first of these places, so that the replay
// can go on.
func (q *Queue) from(m history.Move, places ...string) Job {
	j, known := q.jobs[m.ID]
	switch {
	case known && slices.Contains(places, j.Place):
		return j
	case !known && q.blind:
		j = Job{Spent: m.Spent, Fence: m.Fence, Session: m.Session}
		isFailure := m.Verb == "R" || m.Verb == "D"
		if m.What == history.Settle && isFailure { // m.Spent includes this failure
			j.Spent--
		}
	case !known:
		q.violated(Phantom, m.ID, "%s of a job that nobody enqueued", m.What)
	default:
		q.misplaced(m, j)
	}
	j.Place = places[0]
	return j
}

// misplaced reports which rule a move from the wrong place breaks.
func (q *Queue) misplaced(m history.Move, j Job) {
	where := cmp.Or(j.Place, "nowhere")
	switch {
	case j.Over():
		q.violated(Final, m.ID, "%s of a job that is %s", m.What, where)
	case m.What == history.Claim && j.Place == Active:
		q.violated(Settlement, m.ID, "%s claimed it with fence %d while %s had it with fence %d", m.Session, m.Fence, j.Session, j.Fence)
	case m.What == history.Claim && j.Place == Delayed && j.Due > q.ms():
		q.violated(Early, m.ID, "it was claimed while it was delayed, %d ms before its due time", j.Due-q.ms())
	case m.What == history.Settle || m.What == history.Reclaim:
		q.violated(Settlement, m.ID, "%s of the attempt of %s with fence %d, while the job is %s", m.What, m.Session, m.Fence, where)
	default:
		q.violated(Place, m.ID, "%s of a job that is %s", m.What, where)
	}
}

// end puts a job into the final state that the move names.
func (q *Queue) end(m history.Move, j Job) {
	j.Place, j.Until = m.To, m.Until
	q.put(m.ID, j)
}

// wait makes a job waiting or delayed, and checks that this state fits its due time.
func (q *Queue) wait(m history.Move, j Job, to string, due int64) {
	switch {
	case to == Delayed && due <= q.ms() && m.What == history.Store:
		q.violated(Place, m.ID, "it was due already, but was stored as delayed")
	case to == Waiting && due > q.ms():
		q.violated(Early, m.ID, "%s put it into waiting %d ms before its due time", m.What, due-q.ms())
	}
	j.Place, j.Due = to, due
	q.put(m.ID, j)
}

func (q *Queue) store(m history.Move) {
	q.counts.totals.Enqueued++
	q.checkRoom(m)
	if old, known := q.jobs[m.ID]; known && old.Over() {
		q.violated(Final, m.ID, "it was stored again while it was known as %s", old.Place)
	} else if known && old.Place != Nowhere {
		q.violated(Place, m.ID, "it was stored again while it was %s", old.Place)
	}
	if m.To != Waiting && m.To != Delayed {
		q.violated(Place, m.ID, "it was stored as %q", m.To)
	}
	q.wait(m, Job{Max: m.Max}, m.To, m.Due)
}

// exists checks an enqueue that was refused because of its id: Redis must still know a job with that id.
func (q *Queue) exists(m history.Move) {
	if q.jobs[m.ID].Kept() == Nowhere && !q.blind {
		q.violated(Place, m.ID, "an enqueue was refused as if its id were known")
	}
}

func (q *Queue) promote(m history.Move) {
	q.counts.totals.Promoted++
	j := q.from(m, Delayed)
	j.Due = cmp.Or(j.Due, m.Due)
	if j.Due != m.Due {
		q.violated(Early, m.ID, "it was promoted as due at %d ms, but its due time is %d ms", m.Due, j.Due)
	}
	q.wait(m, j, Waiting, j.Due)
}

func (q *Queue) claim(m history.Move) {
	q.counts.totals.Claimed++
	j := q.from(m, Waiting)
	switch {
	case q.senders[m.Session].gone:
		q.violated(Gone, m.ID, "%s claimed it after it was marked gone", m.Session)
	case m.Session != q.step.Who:
		q.violated(Settlement, m.ID, "%s claimed it for %s", q.step.Who, m.Session)
	}
	if m.Fence <= q.counts.fence {
		q.violated(Settlement, m.ID, "it was claimed with fence %d after fence %d", m.Fence, q.counts.fence)
	}
	if q.jobs[m.ID].Place == Waiting && j.Due > q.ms() {
		q.violated(Early, m.ID, "it was claimed %d ms before its due time", j.Due-q.ms())
	}
	if m.Spent != j.Spent {
		q.violated(Attempts, m.ID, "it was claimed as if %d attempts were spent, but %d are", m.Spent, j.Spent)
	}
	if j.Max > 0 && j.Spent >= j.Max {
		q.violated(Attempts, m.ID, "it was claimed when all %d attempts were spent", j.Max)
	}
	q.counts.fence = max(q.counts.fence, m.Fence)
	j.Place, j.Fence, j.Session, j.Marked, j.Stalled = Active, m.Fence, m.Session, false, false
	q.put(m.ID, j)
	switch {
	case q.blind:
	case q.counts.paused:
		q.violated(Hold, m.ID, "%s claimed it while the queue was paused", m.Session)
	case q.counts.limit > 0 && q.counts.active > q.counts.limit:
		q.violated(Hold, m.ID, "%s claimed it as number %d, with %d allowed at a time", m.Session, q.counts.active, q.counts.limit)
	}
}

// skipped applies a move for a job that a claim found but did not take. The job was either postponed because it has
// been through two crashes, or made dead because it has no attempt left.
func (q *Queue) skipped(m history.Move) {
	j := q.from(m, Waiting)
	if m.What == history.Later {
		if j.Stalls < 2 && !q.blind && !j.hasMoved {
			q.violated(Place, m.ID, "it was postponed with %d stalls", j.Stalls)
		}
		q.wait(m, j, Delayed, m.Due)
		return
	}
	q.counts.totals.Dead++
	if j.Max > 0 && j.Spent < j.Max {
		q.violated(Attempts, m.ID, "it went to dead with %d of %d attempts spent", j.Spent, j.Max)
	}
	q.end(history.Move{ID: m.ID, To: Dead}, j)
}

// revive applies an operator's retry of a dead job.
func (q *Queue) revive(m history.Move) {
	q.counts.totals.Revived++
	j := q.from(m, Dead)
	if m.Spent != 0 {
		q.violated(Attempts, m.ID, "it was revived with %d attempts spent", m.Spent)
	}
	if j.Key != "" && !q.stepHas(history.TakeKey, m.ID) {
		q.violated(Unique, m.ID, "it was revived without its key %s", j.Key)
	}
	j.Spent, j.Stalls, j.Free, j.Until = m.Spent, 0, 0, 0
	q.wait(m, j, Waiting, j.Due)
}

func (q *Queue) reschedule(m history.Move) {
	j := q.from(m, m.From)
	if m.From != Waiting && m.From != Delayed || m.To != Waiting && m.To != Delayed {
		q.violated(Place, m.ID, "it was rescheduled from %q to %q", m.From, m.To)
	}
	q.wait(m, j, m.To, m.Due)
}

// remove applies an operator's removal of a job. If the producer had chosen the id, Redis keeps the id reserved for
// a while, in an ended state.
func (q *Queue) remove(m history.Move) {
	q.counts.totals.Removed++
	q.from(m, m.From)
	var j Job
	if m.To == Cancelled || m.To == Completed {
		j = Job{Place: m.To, Until: m.Until}
	} else if m.To != Nowhere {
		q.violated(Place, m.ID, "it was removed to %q", m.To)
	}
	q.put(m.ID, j)
}

// redo deletes an ended job of a flow, so that a retry of the flow can enqueue the same id again. The reserved id
// of a removed job counts as completed here.
func (q *Queue) redo(m history.Move) {
	if j := q.from(m, m.From); !j.Over() {
		q.violated(Place, m.ID, "it was deleted to run again while it was %s", j.Place)
	}
	q.put(m.ID, Job{})
}

// reserve blocks the id of a job that a cancelled flow has not yet enqueued, by storing the id as cancelled.
func (q *Queue) reserve(m history.Move) {
	if place := q.jobs[m.ID].Kept(); place != Nowhere {
		q.violated(Place, m.ID, "its id was reserved while it was %s", place)
	}
	q.put(m.ID, Job{Place: Cancelled, Until: m.Until})
}

// retire checks that a removed queue had no jobs.
func (q *Queue) retire() {
	for id, j := range q.jobs {
		if !q.blind && j.Kept() != Nowhere {
			q.violated(Place, id, "the queue was removed while it was %s", j.Place)
			break
		}
	}
	q.counts.paused, q.counts.limit, q.counts.capacity = false, 0, 0
}

// endSession notes that a session has left or was declared dead, so that any later claim of that session is a
// violation.
func (q *Queue) endSession(m history.Move) {
	s := q.senders[m.ID]
	if s.gone && q.name == Cluster {
		q.violated(Condemned, m.ID, "%s of a session that was over already", m.What)
	}
	s.gone = true
	q.undo = append(q.undo, set(q.senders, m.ID, s))
}

// tick checks that each tick of a schedule is later than the previous tick, does not fire early, and stores its job
// in the same step.
func (q *Queue) tick(m history.Move) {
	last := q.ticks[m.Key]
	if m.Due <= last {
		q.violated(Ticks, m.Key, "tick %d fired after tick %d", m.Due, last)
	}
	if m.Due > q.ms() {
		q.violated(Ticks, m.Key, "tick %d fired %d ms early", m.Due, m.Due-q.ms())
	}
	if m.ID != history.NoJob && !q.stepHas(history.Store, m.ID) {
		q.violated(Ticks, m.Key, "tick %d and its job %s were not stored in one step", m.Due, m.ID)
	}
	q.undo = append(q.undo, set(q.ticks, m.Key, max(last, m.Due)))
}
