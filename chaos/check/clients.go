package check

import (
	"cmp"
	"fmt"
	"math"
	"slices"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/internal/evidence"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// In a chaos run, producers and operators record each call to Kelpie and its reply. The judge compares these
// replies with the log of what Redis really did, in which each state change of a job is called a move. This is
// where Kelpie's main promise is checked: a job whose enqueue succeeded must be in the log and must end (rule
// Lost). In the other direction, each job in the log must come from some call, schedule or flow (rule Phantom).
// Outside flows, each cancel, retry or removal must come from a call too.
//
// Faults break calls halfway. A call without a reply has the phase Unknown: it may or may not have taken effect,
// and the checks allow both.

// exists is the Error of an enqueue that was refused because the id is known.
const exists = "exists"

// call is one call of a producer or an operator, merged from its two lines in the history.
type call struct {
	history.Op       // its first line, with the id if it is known
	ended      int64 // when the reply came, by the test machine's clock; the constant never if none came
	phase      string
	err        string
}

// could reports whether the call may have changed something.
func (c *call) could() bool { return c.phase == history.OK || c.phase == history.Unknown }

func (c *call) key() key { return key{c.Queue, c.ID} }

func (c *call) String() string { return fmt.Sprintf("%s/%d", c.Client, c.N) }

// calls are all calls, in the order of their start.
type calls struct {
	all   []*call
	byOp  map[string]*call // by "<client>/<n>"
	made  map[key][]*call  // the enqueues that may have created each job
	acts  []*call          // bulk operations on a queue that may have taken effect
	edits []*call
}

// bulk reports whether a bulk operation on the queue can explain a move of this kind at time t.
func (c *calls) bulk(what, queue string, t int64) bool {
	return slices.ContainsFunc(c.acts, func(a *call) bool {
		return moved[a.Verb] == what && a.Queue == queue && t >= a.T-clockSlop && (a.phase == history.Unknown || t <= a.ended+clockSlop)
	})
}

func readCalls(h *history.History, f *faults) *calls {
	c := &calls{byOp: map[string]*call{}, made: map[key][]*call{}}
	for _, op := range h.Ops {
		name := fmt.Sprintf("%s/%d", op.Client, op.N)
		if op.Phase == history.Invoke {
			one := &call{Op: op, ended: never, phase: history.Unknown}
			c.byOp[name] = one
			c.all = append(c.all, one)
			continue
		}
		one := c.byOp[name]
		if one == nil {
			continue // the line about the start of the call is damaged
		}
		one.phase, one.ended, one.err, one.State = op.Phase, op.T, op.Error, op.State
		one.ID = cmp.Or(op.ID, one.ID)
	}
	for _, one := range c.all {
		if one.Unique != "" {
			one.classify(f)
		}
		switch {
		case !one.could() || one.Schedule != "":
		case one.Verb == evidence.EditVerb:
			c.edits = append(c.edits, one)
		case one.ID == "" && one.Verb != "enqueue":
			c.acts = append(c.acts, one)
		case one.ID != "" && one.Verb == "enqueue":
			c.made[one.key()] = append(c.made[one.key()], one)
		}
	}
	return c
}

// checkProducers compares the replies that producers got with the log.
func (j *judge) checkProducers() {
	for _, c := range j.calls.all {
		if c.Verb == "enqueue" && c.phase == history.OK {
			j.checked(Lost, 1)
			j.checkAccepted(c)
		}
	}
	j.checkPhantoms()
}

// checkAccepted checks that the log contains the job of a successful enqueue, and that the job has ended.
func (j *judge) checkAccepted(c *call) {
	k := c.key()
	st := j.log.stored[k]
	if j.log.changes[history.Store][k] <= 0 {
		j.checkMissing(c, k, st)
		return
	}
	if st.bare {
		j.lost(k)
		j.violated(Lost, "%s was accepted for %s, and later it had no body", k, c)
		return
	}
	now := j.log.space.Queue(c.Queue).Job(c.ID)
	if now.Over() || now.Place == life.Nowhere { // it may be forgotten by now
		return
	}
	if j.h.Final != nil && j.h.Final.Settled {
		j.lost(k)
		j.violated(Lost, "%s was accepted for %s and never ended: in the log it is %s, but at the end no job was left", k, c, now.Place)
	}
}

// checkMissing judges an accepted job that is not in the log. The job counts as lost. That is a violation unless a
// fault made Redis lose writes soon after the enqueue, within the window that the run allows.
func (j *judge) checkMissing(c *call, k key, st *stored) {
	if j.h.Final == nil {
		j.undecided(Lost, logMayEndEarly)
		return
	}
	b, at := j.faults.lossAfter(c.ended)
	if whole, emptied := j.log.whole[k.queue]; emptied && b == nil && st == nil && c.ended <= whole+clockSlop {
		return // Redis had just been emptied and kept no log
	}
	j.lost(k)
	if b == nil {
		j.violated(Lost, "%s was accepted for %s, but it was never stored, and Redis lost nothing after that", k, c)
		return
	}
	age := max(at-c.ended, 0)
	j.v.Measures[LossWindow] = max(j.v.Measures[LossWindow], float64(age)/1000)
	if window := j.h.Run.Loss.Window; age > window.Microseconds() {
		j.violated(Lost, "%s was accepted for %s %d ms before fault %d (%s) and is missing; this Redis may lose only writes at most %v old",
			k, c, age/1000, b.n, b.kind, window)
	}
}

func (j *judge) lost(k key) {
	j.v.Measures[MeasureLost]++
	if len(j.v.Lost) < MostDetails {
		j.v.Lost = append(j.v.Lost, k.String())
	}
}

// checkPhantoms looks for stored jobs that nobody enqueued. It matches a job to its call by the job's id, or by the
// call that the payload names. A call without a reply may have stored a job whose id nobody knows, so each such
// call excuses one unmatched job.
func (j *judge) checkPhantoms() {
	open := map[string]int{} // by queue: calls whose outcome and id are unknown
	for _, c := range j.calls.all {
		if c.Verb == "enqueue" && c.phase == history.Unknown && c.ID == "" {
			open[c.Queue]++
		}
	}
	for _, c := range j.runs.maker {
		if c.phase == history.Unknown && c.ID == "" {
			open[c.Queue]-- // its job ran, so it is known
		}
	}
	for _, k := range sorted(j.log.stored) {
		if !j.log.stored[k].seen {
			continue
		}
		j.checked(Phantom, 1)
		if _, fired := j.log.ticks[k]; fired || k.inFlow() || len(j.calls.made[k]) > 0 || j.runs.maker[k] != nil {
			continue
		}
		if open[k.queue]--; open[k.queue] < 0 {
			j.violated(Phantom, "%s was stored, but no call made it", k)
		}
	}
}

// moved maps the verb of a call to the move that it causes in the log. The cancel of an active job is logged as a
// mark, which the replay counts as a cancel too.
var moved = map[string]string{
	"enqueue": history.Store, "reschedule": history.Reschedule, "revive": history.Revive, "cancel": history.Cancel,
	"remove": history.Remove, "purge": history.Remove,
}

// changing lists the moves that Kelpie makes only on request: for a client's call, or for a schedule or a flow.
var changing = []string{history.Store, history.Reschedule, history.Revive, history.Cancel, history.Remove, history.Redo}

// bounds is the least and the most times that an operation can have been applied to a job, judging by the replies
// to the callers.
type bounds struct{ least, most int }

// checkCallCounts compares the number of calls for each job with the number of matching moves in the log. If two
// retries of a job succeeded and a third got no reply, the log must contain two or three retries.
func (j *judge) checkCallCounts() {
	for _, what := range changing {
		byJob, moves := map[key]bounds{}, j.log.changes[what]
		for _, c := range j.calls.all {
			if moved[c.Verb] == what && c.ID != "" && c.could() {
				byJob[c.key()] = j.bounds(c, byJob[c.key()])
			}
		}
		for _, k := range sorted(moves) {
			b, told := byJob[k]
			for _, t := range j.log.when[what][k] {
				if j.calls.bulk(what, k.queue, t) {
					b.most++
				}
			}
			if n := moves[k]; n > b.most && (told || what != history.Store) && !k.inFlow() && !j.faults.lossBefore(never-1) {
				j.violated(linearizing, "%s: %d times %s in the log, but at most %d calls can have done that", k, n, what, b.most)
			}
		}
		for _, k := range sorted(byJob) {
			b := byJob[k]
			if n := moves[k]; n < b.least && what != history.Store { // the rule Lost checks missing stores
				j.notInLog(linearizing, "%s: %d times %s in the log, but %d calls succeeded", k, n, what, b.least)
			}
		}
	}
}

// bounds returns b with one more call counted. Several successful cancels of an active job need only one move,
// because a repeated cancel gets the same reply and changes nothing. If Redis may have lost writes, any number of
// moves is allowed.
func (j *judge) bounds(c *call, b bounds) bounds {
	b.most++
	switch {
	case c.phase != history.OK:
	case c.Verb == "cancel" && c.State == life.Active:
		b.least = max(b.least, 1)
	default:
		b.least++
	}
	if lost, _ := j.faults.lossAfter(c.T); lost != nil || len(j.log.whole) > 0 {
		b.least, b.most = 0, math.MaxInt32
	}
	return b
}

// checkPauses checks that the log contains every pause, resume and limit that Kelpie has acknowledged. The model in
// package life checks that claims obey them.
func (j *judge) checkPauses() {
	for _, c := range j.calls.all {
		if c.Verb != history.Pause && c.Verb != history.Resume && c.Verb != history.Limit || c.phase != history.OK {
			continue
		}
		if lost, _ := j.faults.lossAfter(c.T); lost != nil || len(j.log.whole) > 0 {
			continue
		}
		j.checked(linearizing, 1)
		found := slices.ContainsFunc(j.log.holds[c.Queue], func(h hold) bool {
			return h.what == c.Verb && h.max == c.Max && h.t >= c.T-clockSlop && h.t <= c.ended+clockSlop
		})
		if !found {
			j.notInLog(linearizing, "%s was told that %s of queue %s is done, but it is not in the log", c, c.Verb, c.Queue)
		}
	}
}

// hold is a move in the log that pauses a queue, resumes it, or changes its limit.
type hold struct {
	t, us int64
	what  string
	max   int
}

// held reports whether a queue was paused or limited at some moment between two
// times of Redis's clock.
func (r *replay) held(queue string, from, to int64) bool {
	paused, limited, since := false, false, int64(0)
	over := func(until int64) bool { return (paused || limited) && since <= to && until >= from }
	for _, h := range r.holds[queue] {
		if over(h.us) {
			return true
		}
		if !paused && !limited {
			since = h.us
		}
		switch h.what {
		case history.Limit:
			limited = h.max > 0
		default:
			paused = h.what == history.Pause
		}
	}
	return over(never)
}
