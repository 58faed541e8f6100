package life

import (
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// A job can have a unique key. While the job holds the key, an enqueue with the same key is refused, or replaces
// the job. The model remembers the owner of each key, so that it notices both kinds of mistakes: two jobs that hold
// one key, and a key that still refuses jobs although its owner no longer holds it.

// owner is the job that took a unique key last.
type owner struct {
	id           string
	until        int64 // ms; the key is held at least until then
	whileWaiting bool  // the key is held only until the job's first attempt
}

// waits reports whether the job is waiting or delayed.
func (j Job) waits() bool { return j.Place == Waiting || j.Place == Delayed }

// holds reports whether an owner still holds its key at the current step, so that the key may refuse other jobs.
func (q *Queue) holds(o owner) bool {
	j := q.jobs[o.id]
	return o.until > q.ms() || j.waits() || j.Place == Active && !o.whileWaiting
}

// takeKey gives a unique key to a job. The key must be free, except that an enqueue with the policy "replace" or
// "update" may take it from a running job. The log does not show the policy, so the model notes the running job in
// Job.Beside, and package check compares that with the call.
func (q *Queue) takeKey(m history.Move) {
	j, o := q.from(m, Waiting, Delayed), q.keys[m.Key]
	j.Key, j.Beside = m.Key, ""
	// A job that an operator retries takes over the time for which the key is held.
	if q.step.Script == "revive" && m.Until == o.until {
		o.until = 0
	}
	switch last := q.jobs[o.id]; {
	case o.id == m.ID || !q.holds(o):
	case last.Place == Active && q.step.Script == "enqueue":
		j.Beside, last.Replaced = o.id, true
		q.put(o.id, last)
	case o.until > q.ms():
		q.violated(Unique, m.ID, "it took key %s, which %s held for %d ms more", m.Key, o.id, o.until-q.ms())
	case !o.whileWaiting || last.Fence == 0:
		q.violated(Unique, m.ID, "it took key %s from %s, which is %s", m.Key, o.id, last.Place)
	}
	q.put(m.ID, j)
	q.undo = append(q.undo, set(q.keys, m.Key, owner{m.ID, m.Until, m.Verb == "W"}))
}

// duplicate checks that an enqueue was refused only for a key that is held.
func (q *Queue) duplicate(m history.Move) {
	if o := q.keys[m.Key]; (o.id != m.ID || !q.holds(o)) && !q.blind {
		q.violated(Unique, m.ID, "an enqueue was refused as its duplicate, but it does not hold key %s", m.Key)
	}
}

// replace gives a waiting or delayed job new content. The job must be the owner of its unique key.
func (q *Queue) replace(m history.Move) {
	j := q.from(m, Waiting, Delayed)
	if q.keys[j.Key].id != m.ID && !q.blind {
		q.violated(Unique, m.ID, "it was replaced, but it holds no key")
	}
	q.wait(m, Job{Max: m.Max, Key: j.Key}, m.To, m.Due)
}

// release checks the deletion of a key. Only the key's owner may delete it, and only after it has stopped holding
// the key.
func (q *Queue) release(m history.Move) {
	switch o := q.keys[m.Key]; {
	case o.id != m.ID && !q.blind:
		q.violated(Unique, m.ID, "it released key %s, whose owner is %q", m.Key, o.id)
	case q.holds(o):
		q.violated(Unique, m.ID, "it released key %s too early: it is %s", m.Key, q.jobs[m.ID].Place)
	}
	q.undo = append(q.undo, set(q.keys, m.Key, owner{}))
}

// stepHas reports whether the current step contains a move of this kind for a job.
func (q *Queue) stepHas(what, id string) bool {
	return slices.ContainsFunc(q.step.Moves, func(m history.Move) bool { return m.What == what && m.ID == id })
}
