package life

import (
	"cmp"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// An attempt ends in one of two ways. Its node reports a result, which Redis stores ("settle") or refuses
// ("stale"). Or the node dies, and the sweeper takes the job back ("reclaim"). Mistakes here would let an old
// attempt overwrite a newer result, or would use up the attempts of a healthy job. So the model checks who ended
// each attempt, where the job went, and how many attempts that cost. The last functions cover jobs that Redis
// deletes or repairs.

// placeOf maps the verb of a result to the state in which it leaves the job. history.Move explains the letters.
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

// checkToken checks that a result came from the current attempt of the job, by comparing fences and sessions.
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

// maySettle reports whether the sender of the current step may store results for the jobs of a session. The log
// names no sender for the result of a pull worker, because any node may pass that result on.
func (q *Queue) maySettle(session string) bool { return q.step.Who == session || q.step.Who == "" }

// checkMark checks that a job which was cancelled while it ran (and is thereby "marked") ends as cancelled. Any
// other job may end as cancelled only if a newer job has taken its unique key.
func (q *Queue) checkMark(m history.Move, j Job, cancelled bool) {
	switch {
	case j.Marked && !cancelled:
		q.violated(Cancelling, m.ID, "it was to end as cancelled, but %s put it into %s", m.What, m.To)
	case !j.Marked && !j.Replaced && cancelled && !q.blind:
		q.violated(Cancelling, m.ID, "it ended as cancelled, and nobody had asked for it")
	}
}

// checkSpent checks the count of spent attempts after a result. Only a failure spends an attempt.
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

// stale checks a result that Redis refused. Redis must not refuse a result that carries the job's current token.
func (q *Queue) stale(m history.Move) {
	if !m.Again {
		q.counts.totals.Stale++
	}
	if j := q.jobs[m.ID]; j.Place == Active && j.Fence == m.Fence && j.Session == m.Session && q.maySettle(m.Session) {
		q.violated(Settlement, m.ID, "%s was refused though it had the job, with fence %d", m.Session, m.Fence)
	}
}

// reclaim takes a job from a dead session. The session must have been marked gone first, so that it cannot claim
// further jobs.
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

// freeStalls is how many crashes a job may go through in addition to its number of attempts.
const freeStalls = 5

// stalled checks what a crash of its node or pull worker (a "stall") does to a job.
//
// Take a job with 3 attempts. Its first two stalls put it back into waiting, and later stalls delay it. A stall
// spends no attempt, unless the job is found to be the cause. The job's 8th stall (3 + freeStalls) makes it dead in
// any case. A job with one attempt is dead after its first stall.
//
// When a stall does spend an attempt, each earlier stall that was free spends an attempt too.
func (q *Queue) stalled(m history.Move, j Job) {
	hasCrashedTooOften := j.Max > 0 && j.Stalls+1 >= j.Max+freeStalls
	last := j.Max == 1 || hasCrashedTooOften // the job may not run again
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

// checkCulprit checks that a crash costs an attempt only for the job that caused it. That job must have stalled
// before, and at least two times more than each other job of the dead session. With a pull worker, two earlier
// stalls are enough, because a worker gets such a job alone.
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

// repair applies a move that fixes inconsistent data: an id without a stored job, or a stored job that is in no
// state. It always reports a violation, because only a queue that lost writes needs a repair. Package check excuses
// the violation in that case.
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

// counted reports whether an earlier move of this step removed the same orphaned id from another state. The queue
// counts both moves as one orphan.
func (q *Queue) counted(m history.Move) bool {
	for _, other := range q.step.Moves {
		if other.What == history.Orphan && other.ID == m.ID {
			return other != m
		}
	}
	return false
}
