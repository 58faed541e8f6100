package jobdata

import (
	"cmp"
)

// A job is always in one State. A worker takes a waiting job and makes it active, and the Outcome of that attempt
// decides the next state. For example, after OutcomeRetry the job is delayed until its backoff has passed, and
// after OutcomeComplete it is completed.

// State is the stage that a job has reached in its life cycle.
type State string

// The states of a job. The last three are final: the job does not run again by itself.
const (
	Waiting   State = "waiting"   // the job is due, and waits for a worker
	Delayed   State = "delayed"   // the job waits for a later time, such as its due time or its next retry
	Active    State = "active"    // a worker has taken the job
	Completed State = "completed" // the job has succeeded
	Dead      State = "dead"      // the job has failed for good
	Cancelled State = "cancelled" // the job was cancelled, has expired, or was replaced by a newer job
)

// States lists all states in the order of a job's life cycle.
var States = []State{Waiting, Delayed, Active, Completed, Dead, Cancelled}

// Outcome is the way in which an attempt ends, and decides what happens to the job next. The scripts in
// internal/store/lua/exchange use the same letters.
type Outcome byte

// The ways to end an attempt. With OutcomeComplete, OutcomeRetry and OutcomeDead, the attempt counts against the
// job's MaxAttempts.
const (
	OutcomeComplete  Outcome = 'C' // the job has succeeded
	OutcomeRetry     Outcome = 'R' // the attempt has failed, and the job runs again after a delay
	OutcomeDead      Outcome = 'D' // the job has failed for good
	OutcomeSnooze    Outcome = 'S' // the job runs again after a delay, and the attempt is not a failure
	OutcomeRelease   Outcome = 'L' // the job goes back to its queue at once
	OutcomeNoHandler Outcome = 'U' // the node has no handler for the job, so the job is postponed
	OutcomeExpire    Outcome = 'E' // the job expired before the attempt could start, and is cancelled
	OutcomeStall     Outcome = 'T' // the pull worker that ran the job has crashed or stopped responding
	OutcomeLastStall Outcome = 'K' // like OutcomeStall, or an interruption, but the job has no attempt left
)

// outcomes gives the name of each Outcome, and the state of the job after it.
var outcomes = map[Outcome]struct {
	name  string
	state State
}{
	OutcomeComplete:  {"completed", Completed},
	OutcomeRetry:     {"retried", Delayed},
	OutcomeDead:      {"dead", Dead},
	OutcomeSnooze:    {"snoozed", Delayed},
	OutcomeRelease:   {"released", Waiting},
	OutcomeNoHandler: {"unserved", Delayed},
	OutcomeExpire:    {"expired", Cancelled},
	OutcomeStall:     {"stalled", Waiting},
	OutcomeLastStall: {"dead", Dead},
}

// String returns the name of the outcome, such as "completed" or "retried", or "unknown" for an invalid value.
func (v Outcome) String() string { return cmp.Or(outcomes[v].name, "unknown") }

// State returns the job's state after this outcome, unless the job was cancelled meanwhile.
func (v Outcome) State() State { return outcomes[v].state }
