// Package evidence has the names and types with which a run records what has happened, and by which
// the judge reads it.
package evidence

// Situations in which a protection must act. A run provokes them if its scenario needs them as coverage.
// The judge counts the situation and not the act, so a build without the protection has the same count.
const (
	CancelOfMissingJob = "missing jobs of cancelled flows"         // that no sweeper had enqueued
	RemovalBeforeStep  = "steps behind a removed job"              // that need its completion
	EndDuringLostLooks = "flow jobs completed during lost replies" // to flowlook.lua
	CancelOnDeadNode   = "cancelled jobs of dead nodes"            // that were still active at the cancel
)

// LateResult is the result of an old attempt that arrives while a newer one has the job.
const LateResult = "late results for running jobs"

// The moves that an edit writes to the log.
const (
	Edit   = "edit"   // the job has new values, and stays in its queue
	Leave  = "leave"  // waiting, delayed or dead -> cancelled: the id is reserved while the job moves
	Arrive = "arrive" // the job is stored in its new queue, or again in its old one
	Depart = "depart" // the old queue has learned of the arrival
)

// EditVerb is that of a call of "kelpie jobs edit".
const EditVerb = "edit"

// UnknownKind is a kind for which no node has a handler.
const UnknownKind = "chaos.unknown"

// Events of edits that a scenario can need.
const (
	KilledBeforeArrival = "moves killed before the arrival"
	KilledAfterArrival  = "moves killed after the arrival"
	MovedJobs           = "jobs moved to another queue"
	EditedRuns          = "runs of edited jobs"
	EditedPayloads      = "runs with an edited payload"
	MovedOnlyAttempts   = "moved jobs with one attempt" // that have started
)

// RepairedJobs is a name of Coverage: healthy jobs that were enqueued with a mistake, and edited.
const RepairedJobs = "repaired jobs"

// SickWorker is the name of the pull worker of a soak that fails or crashes on each job.
const SickWorker = "sick"

// Troubles says how the healthy jobs of a soak have fared beside a sick worker, a failing tenant and a kind without a worker.
type Troubles struct {
	Ended     int        `json:"ended"`
	Repaired  int        `json:"repaired"`
	SickNamed int        `json:"sick_named"`      // looks at which the sick worker was named
	Harms     []string   `json:"harms,omitempty"` // a sentence for each
	Waits     [][2]int64 `json:"waits,omitempty"` // T of the enqueue and of the first start, if they are a second apart
	Moves     [][2]int64 `json:"moves,omitempty"` // T of the start and the end of each move of a whole queue
}
