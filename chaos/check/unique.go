package check

import (
	"maps"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
)

// An enqueue with a unique key has three possible outcomes: it stores a new job, it is refused because another job
// holds the key, or it replaces the content of that job. After a chaos run, the model in package life checks from
// the log of state changes that each key has one owner at a time. The checks here add the producers' view: each
// reply must agree with the log, a replaced job must not run with its old payload, and no key may be left in Redis
// at the end.

// keyUse is what the log says about the unique key of one job. It includes log entries that Redis lost.
type keyUse struct {
	hash    string
	beside  string // the running job from which it took the key
	refused int    // how many enqueues were refused as its duplicates
}

// useKey records a move of a unique key.
func (r *replay) useKey(m history.Move, k key) {
	use := r.keys[k]
	if use.hash = m.Key; m.What == history.Duplicate {
		use.refused++
	} else if beside := r.space.Queue(k.queue).Job(k.id).Beside; beside != "" {
		use.beside = beside
	}
	r.keys[k] = use
}

// classify adjusts an enqueue with a unique key to what it really did. If its outcome is unknown, its job id is
// unknown too, because the call may have replaced another job. A call during which Redis lost writes also counts as
// unknown, because it may have been sent twice, with two different outcomes.
func (c *call) classify(f *faults) {
	switch {
	case c.phase == history.Unknown || f.lossWithin(c.T, c.ended) != nil:
		c.phase, c.ID, c.err = history.Unknown, "", ""
	case c.State == history.Replaced:
		c.Verb = history.Rewrite
	}
}

// mayReplace reports whether c may have replaced the job that the call "other" enqueued.
func (c *call) mayReplace(other *call) bool {
	return c.could() && c.Unique != "" && c.Unique == other.Unique && c.OnDuplicate != history.Refuse
}

// checkUnique compares the calls that had a unique key with the log, and checks that no key is left after all jobs
// have ended.
func (j *judge) checkUnique() {
	n := j.log.n
	j.checked(unique, n[history.TakeKey]+n[history.Duplicate]+n[history.Rewrite]+n[history.Release])
	for _, c := range j.calls.all {
		if c.Unique != "" && c.ID != "" {
			j.checkUniqueCall(c)
		}
	}
	f := j.h.Final
	if f == nil || !f.Settled {
		return
	}
	for _, name := range slices.Sorted(maps.Keys(f.Queues)) {
		left := f.Queues[name].Keys
		for _, hash := range slices.Sorted(maps.Keys(left)) {
			j.violated(unique, "queue %s still has key %s (%s) after all jobs have ended", name, hash, left[hash])
		}
	}
}

func (j *judge) checkUniqueCall(c *call) {
	k, use := c.key(), j.log.keys[c.key()]
	stored := c.Verb == "enqueue" && c.phase == history.OK && j.log.stored[k] != nil
	lost, _ := j.faults.lossAfter(c.T)
	switch made := j.calls.made[k]; {
	case stored && use.hash == "":
		j.violated(unique, "%s was stored for %s without its key %s", k, c, c.Unique)
	case stored && use.beside != "" && c.OnDuplicate == history.Refuse:
		j.violated(unique, "%s was stored for %s while %s ran with the same key", k, c, use.beside)
	case len(made) > 0 && made[0].Unique != c.Unique:
		j.violated(unique, "%s was told that %s has key %s, but its key is %q", c, k, c.Unique, made[0].Unique)
	case lost != nil || j.h.Final == nil: // the log may lack the call
	case c.err == history.Duplicate && use.refused == 0:
		j.violated(unique, "%s was refused as a duplicate of %s, but that is not in the log", c, k)
	case c.Verb == history.Rewrite:
		j.checkReplaced(c)
	}
}

// checkReplaced checks that a job which was claimed after the replacing call c did not run with the payload of an
// earlier call.
func (j *judge) checkReplaced(c *call) {
	for _, r := range j.runs.byJob[c.key()] {
		sent := j.calls.byOp[r.Op]
		older := sent != nil && sent.phase == history.OK && sent.ended < c.T
		if older && r.claim != nil && j.at(history.Step{US: r.claim.us}) > c.ended+clockSlop {
			j.violated(unique, "%s ran with the payload of %s after %s had replaced it", c.key(), sent, c)
		}
	}
}
