package life

import (
	"cmp"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// placeOf is where the result of an attempt puts a job.
var placeOf = map[string]string{
	"C": Completed, "R": Delayed, "D": Dead, "S": Delayed, "L": Waiting, "U": Delayed, "X": Cancelled, "E": Cancelled,
}

// settle applies the result of an attempt.
func (q *Queue) settle(m history.Move) {
	j := q.from(m, Active)
	q.checkToken(m, j)
	q.checkMark(m, j, m.Verb == "X")
	j.Unserved = m.Verb == "U" || m.Verb == "L" && j.Unserved
	t := &q.counts.totals
	switch m.Verb {
	case "T", "K":
		t.Stalled++
		q.stalled(m, j)
		return
	case "C":
		t.Completed++
	case "R":
		t.Failed++
		t.Retried++
	case "D":
		t.Failed++
		t.Dead++
	case "X":
		t.Cancelled++
	case "E":
		t.Expired++
	}
	if want := placeOf[m.Verb]; m.To != want {
		q.violated(Place, m.ID, "verb %q put it into %q", m.Verb, m.To)
	}
	q.checkSpent(m, j)
	j.Spent, j.Marked = m.Spent, false
	switch m.To {
	case Waiting:
		q.wait(m, j, Waiting, j.Due)
	case Delayed:
		q.wait(m, j, Delayed, m.Due)
	default:
		q.end(m, j)
	}
}

// checkToken compares the token of a result with that of the job.
func (q *Queue) checkToken(m history.Move, j Job) {
	switch {
	case m.Shown != 0 && m.Shown != m.Fence:
		q.violated(Settlement, m.ID, "fence %d of %s settled it while fence %d of %s had it", m.Shown, cmp.Or(q.step.Who, "a pull worker"), m.Fence, m.Session)
	case !q.maySettle(m.Session):
		q.violated(Settlement, m.ID, "%s settled it while %s had it", q.step.Who, m.Session)
	case j.Fence != m.Fence || j.Session != m.Session:
		q.violated(Settlement, m.ID, "its token was that of %s with fence %d, but %s had claimed it last, with fence %d",
			m.Session, m.Fence, j.Session, j.Fence)
	}
}

// maySettle reports whether the sender of this step may settle the jobs of a session. The result
// of a pull worker has no sender, because any node passes it on.
func (q *Queue) maySettle(session string) bool { return q.step.Who == session || q.step.Who == "" }

// checkMark compares the end of an attempt with the mark that cancels the job.
func (q *Queue) checkMark(m history.Move, j Job, cancelled bool) {
	switch {
	case j.Marked && !cancelled:
		q.violated(Cancelling, m.ID, "it was to end as cancelled, but %s put it into %s", m.What, m.To)
	case !j.Marked && !j.Replaced && cancelled && !q.blind:
		q.violated(Cancelling, m.ID, "it ended as cancelled, and nobody had asked for it")
	}
}

// checkSpent checks how many attempts a result leaves as spent: only a failure spends one.
func (q *Queue) checkSpent(m history.Move, j Job) {
	failed := m.Verb == "R" || m.Verb == "D"
	switch {
	case failed && m.Spent != j.Spent+1:
		q.violated(Attempts, m.ID, "a failure left %d attempts spent after %d", m.Spent, j.Spent)
	case m.Verb == "R" && j.Max > 0 && m.Spent >= j.Max:
		q.violated(Attempts, m.ID, "it is to be tried again when all %d attempts are spent", j.Max)
	case failed || m.Spent == j.Spent || m.Verb == "X":
	case m.Verb == "L":
		q.violated(Graceful, m.ID, "a hand-back left %d attempts spent after %d", m.Spent, j.Spent)
	default:
		q.violated(Attempts, m.ID, "verb %s left %d attempts spent after %d", m.Verb, m.Spent, j.Spent)
	}
	if j.Max > 0 && m.Spent > j.Max {
		q.violated(Attempts, m.ID, "%d attempts are spent, with %d allowed", m.Spent, j.Max)
	}
}

// stale checks a refused result: Redis may refuse it only if it lacks the current token.
func (q *Queue) stale(m history.Move) {
	if !m.Again {
		q.counts.totals.Stale++
	}
	if j := q.jobs[m.ID]; j.Place == Active && j.Fence == m.Fence && j.Session == m.Session && q.maySettle(m.Session) {
		q.violated(Settlement, m.ID, "%s was refused though it had the job, with fence %d", m.Session, m.Fence)
	}
}

// reclaim takes a job from a dead session.
func (q *Queue) reclaim(m history.Move) {
	j := q.from(m, Active)
	if !q.senders[m.Session].gone && !q.blind {
		q.violated(Gone, m.ID, "it was taken from %s, which was not marked gone", m.Session)
	}
	if j.Session != m.Session || j.Fence != m.Fence {
		q.violated(Settlement, m.ID, "it was taken from %s with fence %d, but %s had it with fence %d", m.Session, m.Fence, j.Session, j.Fence)
	}
	if m.To != Nowhere {
		q.checkMark(m, j, m.To == Cancelled)
	}
	j.Marked = false
	switch m.To {
	case Cancelled:
		q.counts.totals.Cancelled++
		q.end(m, j)
	case Nowhere:
		q.violated(Repair, m.ID, "it had no body when it was taken from %s", m.Session)
		j.Place = Nowhere
		q.put(m.ID, j)
	default:
		q.counts.totals.Stalled++
		q.stalled(m, j)
	}
}

// freeStalls is how many deaths of nodes a job may see beyond its attempts.
const freeStalls = 5

// stalled checks what the death of a node costs a job: no attempt, unless the job caused it,
// has only one attempt, or has seen too many deaths. In these cases the earlier deaths count
// too. Then it checks the place: dead if all attempts are spent, the head of its class after
// the first two deaths, later a delay.
func (q *Queue) stalled(m history.Move, j Job) {
	last := j.Max == 1 || j.Max > 0 && j.Stalls+1 >= j.Max+freeStalls // it may not run again
	switch costs := m.Spent - j.Spent; {
	case costs == 0 && last:
		q.violated(Attempts, m.ID, "stall %d cost nothing, with %d attempts allowed", j.Stalls+1, j.Max)
	case costs == 0:
		j.Free++
	case j.hasMoved:
		j.Free = 0
	case costs != j.Free+1:
		q.violated(Attempts, m.ID, "a stall left %d attempts spent after %d, and %d stalls that had cost nothing", m.Spent, j.Spent, j.Free)
	case !last && !q.blind:
		q.checkCulprit(m, j)
		j.Free = 0
	default:
		j.Free = 0
	}
	j.Stalls, j.Spent, j.Stalled = j.Stalls+1, m.Spent, m.What == history.Reclaim

	want := Delayed
	switch {
	case j.Max > 0 && (j.Spent >= j.Max || j.Stalls >= j.Max+freeStalls):
		want = Dead
	case j.Stalls == 1, j.Stalls == 2:
		want = Waiting
	}
	if m.To != want && j.Max > 0 && (want == Dead || !j.hasMoved) {
		q.violated(Place, m.ID, "its stall %d, attempt %d of %d, put it into %s", j.Stalls, j.Spent, j.Max, m.To)
	}
	switch m.To {
	case Dead:
		q.counts.totals.Dead++
		q.end(m, j)
	case Delayed:
		q.wait(m, j, Delayed, m.Due)
	default:
		q.wait(m, j, m.To, j.Due)
	}
}

// checkCulprit checks that a node's death costs an attempt only for the job that caused
// it. That job must have stalled at least twice more than each other job of the session.
// If it ran alone, it must have stalled before. A pull worker gets a job alone after two stalls.
func (q *Queue) checkCulprit(m history.Move, j Job) {
	if m.What == history.Settle {
		if j.Stalls < 2 {
			q.violated(Attempts, m.ID, "a silent worker cost it an attempt after %d stalls", j.Stalls)
		}
		return
	}
	if j.Stalls == 0 {
		q.violated(Attempts, m.ID, "its first stall cost an attempt")
	}
	for id, other := range q.jobs {
		if id == m.ID || other.Session != m.Session || other.Place != Active && !other.Stalled {
			continue
		}
		before := other.Stalls
		if other.Place != Active {
			before--
		}
		if j.Stalls < before+2 {
			q.violated(Attempts, m.ID, "its stall cost an attempt after %d others, but %s ran there too, after %d", j.Stalls, id, before)
			return
		}
	}
}

// forget removes a finished job whose retention has expired, or a dead job that exceeded
// the limit of dead jobs.
func (q *Queue) forget(m history.Move) {
	if m.What == history.Drop {
		q.counts.totals.Dropped++
	}
	j := q.from(m, m.From)
	switch {
	case !j.Over():
		q.violated(Place, m.ID, "it was forgotten while it was %s", j.Place)
	case m.What == history.Forget && j.Place == Dead:
		q.violated(Place, m.ID, "it was forgotten while it was dead")
	case m.What == history.Forget && j.Until > q.ms():
		q.violated(Final, m.ID, "it was forgotten %d ms before its time", j.Until-q.ms())
	}
	if m.What == history.Drop && m.To != Nowhere {
		j.Place, j.Until = m.To, m.Until
	} else {
		j = Job{}
	}
	q.put(m.ID, j)
}

// repair reports a repair as a violation: only a queue that lost writes needs one.
func (q *Queue) repair(m history.Move) {
	j := q.jobs[m.ID]
	if m.What == history.Stray {
		q.counts.totals.Strays++
		q.violated(Repair, m.ID, "it had a body and no place, and was put into waiting")
		j.Place = Waiting
	} else {
		if !q.counted(m) {
			q.counts.totals.Orphans++
		}
		q.violated(Repair, m.ID, "it was in %s without a body, and was taken out", m.From)
		j.Place = Nowhere
	}
	q.put(m.ID, j)
}

// counted reports whether an earlier move of this step took the same orphan out of another
// place: both count as one.
func (q *Queue) counted(m history.Move) bool {
	for _, other := range q.step.Moves {
		if other.What == history.Orphan && other.ID == m.ID {
			return other != m
		}
	}
	return false
}
