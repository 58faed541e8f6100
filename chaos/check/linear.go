package check

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/kelpiehq/kelpie/chaos/history"
	"github.com/kelpiehq/kelpie/chaos/life"
)

// In a chaos run, several clients may enqueue, cancel, retry ("revive") and remove the same job at the same time.
// Their replies must be consistent: there must be one order of the calls, each placed between its start and its
// reply, in which every reply is right. (That property is called linearizability.) For example, once a cancel has
// answered "the job has ended", a later reschedule must not succeed.
//
// The library porcupine searches for such an order, with the small model of a job that is defined here. Clients do
// not see when a job runs or ends. So the model's state is the set of states that the job may be in, and each reply
// narrows that set. An empty set means that the order is impossible.

// The states of a job as a client sees them. Each is one bit, so that an int can hold a set of states.
const (
	absent  = 1 << iota // never stored
	living              // waiting, delayed or active
	marked              // active, and must end as cancelled
	dead                // failed for good
	ended               // completed or cancelled, and Redis still knows the id
	unknown             // it ended and was forgotten
)

// event is a call about one job with its reply. It can also be an observation: that the job started, or its state
// at the end of the run.
type event struct {
	verb  string // the verb of a call, "start", or the final state
	phase string
	err   string
	state string // the state that the call returned
	traits
}

// traits are facts about a job's whole life that allow further state changes. They are the same for all events of
// the job.
type traits struct {
	quick   bool // its id may be forgotten as soon as it ends
	removed bool // an operator or its producer has removed it
	revived bool // a bulk operation has retried it
}

// silent returns the set of states "may", plus the states that the job can reach from there without a client's call
// for this job.
func silent(may int, t traits) int {
	if may&living != 0 {
		may |= dead | ended
	}
	if t.revived && may&dead != 0 {
		may |= living | ended
	}
	if may&marked != 0 || t.removed && may&dead != 0 {
		may |= ended
	}
	if (t.quick || t.removed) && may&ended != 0 {
		may |= unknown
	}
	return may
}

// step returns the possible states after an event; 0 if the event is impossible.
func step(may int, e event) int {
	may = silent(may, e.traits)
	after := may
	switch {
	case e.verb == "enqueue" && e.phase == history.Fail && e.err == exists:
		after = may & (living | marked | dead | ended)
	case e.verb == "cancel" || e.verb == "remove":
		after = stopped(may, e)
	case e.phase == history.Fail:
	case e.verb == "enqueue" && may&(absent|unknown) != 0:
		after = living
	case e.verb == "enqueue" && e.phase == history.OK:
		after = 0
	case e.verb == "reschedule" && e.phase == history.OK:
		after = may & living
	case e.verb == "revive" && may&dead != 0:
		after = living
	case e.verb == "revive" && e.phase == history.OK:
		after = 0
	case e.verb == "start":
		after = may &^ absent
	case e.verb == life.Dead:
		after = may & dead
	case e.verb == life.Completed, e.verb == life.Cancelled:
		after = may & ended
	}
	if e.phase == history.Unknown {
		after |= may
	}
	return after
}

// stopped returns the possible states after a call to cancel or remove a job. After a
// removal, Redis remembers the id only if the caller chose it.
func stopped(may int, e event) int {
	was := living // waiting or delayed
	switch e.state {
	case life.Completed, life.Cancelled:
		was = ended
	case life.Dead:
		was = dead
	case life.Active:
		was = living | marked
	}
	switch cancel := e.verb == "cancel"; {
	case e.phase == history.Fail && strings.HasSuffix(e.err, noJob):
		return may & (absent | unknown)
	case e.phase == history.Fail && strings.HasSuffix(e.err, hasEnded):
		return may & (dead | ended)
	case e.phase == history.Fail:
		return may
	case e.phase == history.Unknown && cancel && may&(living|marked) != 0:
		return marked | ended
	case e.phase == history.Unknown && !cancel && may&^(absent|unknown) != 0:
		return ended
	case e.phase == history.Unknown:
		return 0
	case cancel && e.state == life.Active && may&was != 0:
		return marked
	case cancel && e.state == life.Cancelled && may&living != 0, !cancel && may&was != 0:
		return ended
	}
	return 0
}

// Errors of a call that could not cancel or remove a job.
const (
	noJob    = "no such job"
	hasEnded = "the job has ended"
)

var jobModel = porcupine.Model{
	Init: func() any { return absent },
	Step: func(state, input, _ any) (bool, any) {
		after := step(state.(int), input.(event))
		return after != 0, after
	},
}

// checkLinearizable searches, for each job, for an order of events that fits the replies to its
// callers, its first run and its final state. It skips jobs that existed when Redis lost
// writes.
func (j *judge) checkLinearizable() {
	all := j.clientHistories()
	for _, k := range sorted(all) {
		ops := all[k]
		if lost, _ := j.faults.lossAfter(ops[0].Call); lost != nil {
			continue
		}
		j.checked(linearizing, 1)
		switch porcupine.CheckOperationsTimeout(jobModel, ops, time.Second) {
		case porcupine.Illegal:
			j.violated(linearizing, "no order of events fits the replies about %s: %s", k, told(ops))
		case porcupine.Unknown:
			j.undecided(linearizing, fmt.Sprintf("the search for an order of events of %s took too long", k))
		}
	}
	j.checkCallCounts()
}

func told(ops []porcupine.Operation) (text string) {
	for _, op := range ops {
		e := op.Input.(event)
		text += fmt.Sprintf("%s %s %s%s; ", e.verb, e.phase, e.state, e.err)
	}
	return text
}

// clientHistories collects the events of each job: its calls in the order of their start, and then the
// observations.
func (j *judge) clientHistories() map[key][]porcupine.Operation {
	all := map[key][]porcupine.Operation{}
	for _, c := range j.calls.all {
		if c.ID == "" || len(j.calls.made[c.key()]) == 0 && c.Verb != "enqueue" {
			continue // it is unknown which job or which enqueue the call belongs to
		}
		end := c.ended
		if c.phase == history.Unknown {
			end = never // it may arrive late
		}
		e := event{verb: c.Verb, phase: c.phase, err: c.err, state: c.State, traits: j.traits(c)}
		all[c.key()] = append(all[c.key()], porcupine.Operation{Input: e, Call: c.T, Return: end})
	}
	observed := func(k key, verb string, t int64) {
		if ops := all[k]; ops != nil && len(j.calls.made[k]) > 0 {
			e := event{verb: verb, traits: ops[0].Input.(event).traits}
			all[k] = append(ops, porcupine.Operation{Input: e, Call: t, Return: t})
		}
	}
	for k, list := range j.runs.byJob {
		observed(k, "start", list[0].T)
	}
	f := j.h.Final
	if f == nil || !f.Settled {
		return all
	}
	for name, q := range f.Queues {
		for _, place := range []string{life.Dead, life.Completed, life.Cancelled} {
			for _, id := range q.Places[place] {
				observed(key{name, id}, place, never-1)
			}
		}
	}
	return all
}

func (j *judge) traits(c *call) traits {
	k := c.key()
	revived := slices.ContainsFunc(j.log.when[history.Revive][k], func(t int64) bool { return j.calls.bulk(history.Revive, c.Queue, t) })
	return traits{quick: j.forgets(c), removed: j.log.removed[k], revived: revived}
}

// memory is how long after a job's end Redis remembers an id that the producer chose.
const memory = 10 * time.Minute

// forgets reports whether Redis may forget a job's id before the run is over. It forgets a generated id as soon as
// the job ends, and a chosen id 10 minutes later.
func (j *judge) forgets(c *call) bool {
	if !c.Chosen && c.Verb == "enqueue" {
		return true
	}
	made := j.calls.made[c.key()]
	if len(made) == 0 || !made[0].Chosen {
		return true
	}
	return j.h.Final == nil || j.h.Final.T-made[0].T > memory.Microseconds()
}
