// Package evidence defines names and types that two sides of a chaos test must share: the run, which records what
// has happened, and the judge, which reads that record afterwards. It extends package history with what single
// features need, such as edits, output and soak tests.
//
// Many of the constants are names of events for coverage. A scenario can require that such an event happens a
// certain number of times. Otherwise the run proves too little, and its verdict is UNKNOWN.
package evidence

// Rare situations in which one of Kelpie's protections must act. A run provokes them if its scenario requires them.
// The judge counts the situation and not Kelpie's reaction, so that a build without the protection reaches the same
// count.
const (
	CancelOfMissingJob = "missing jobs of cancelled flows"         // no sweeper had enqueued them yet
	RemovalBeforeStep  = "steps behind a removed job"              // the steps need that job to complete
	EndDuringLostLooks = "flow jobs completed during lost replies" // the replies of flowlook.lua
	CancelOnDeadNode   = "cancelled jobs of dead nodes"            // the jobs were still active at the cancel
)

// LateResult is the event that the result of an old attempt arrives while a newer attempt holds the job.
const LateResult = "late results for running jobs"

// The kinds of log entries (values of history.Move.What) that an edit of a job writes.
const (
	Edit   = "edit"   // the job has new values, and stays in its queue
	Leave  = "leave"  // waiting, delayed or dead -> cancelled: the id is reserved while the job moves
	Arrive = "arrive" // the job is stored in its new queue, or again in its old one
	Depart = "depart" // the old queue has learned of the arrival
)

// EditVerb is the history.Op.Verb of a call of "kelpie jobs edit".
const EditVerb = "edit"

// UnknownKind is a kind for which no node has a handler.
const UnknownKind = "chaos.unknown"

// Events of edits that a scenario can require.
const (
	KilledBeforeArrival = "moves killed before the arrival"
	KilledAfterArrival  = "moves killed after the arrival"
	MovedJobs           = "jobs moved to another queue"
	EditedRuns          = "runs of edited jobs"
	EditedPayloads      = "runs with an edited payload"
	MovedOnlyAttempts   = "moved jobs with one attempt" // only those that have started
)

// RepairedJobs is an event that a scenario can require: a healthy job was enqueued with a mistake, and then edited.
const RepairedJobs = "repaired jobs"

// SickWorker is the name of the pull worker of a soak that fails or crashes on each job.
const SickWorker = "sick"

// Troubles says how the healthy jobs of a soak test have fared in a queue that they share with a sick worker, a
// tenant whose jobs always fail, and a kind that no worker serves.
type Troubles struct {
	Ended     int      `json:"ended"`
	Repaired  int      `json:"repaired"`
	SickNamed int      `json:"sick_named"`      // how often a circuit breaker was seen to blame the sick worker
	Harms     []string `json:"harms,omitempty"` // a sentence for each thing that went wrong
	// Waits has pairs of times (T): when a job was accepted and when it first started, if 1 s or more apart.
	Waits [][2]int64 `json:"waits,omitempty"`
	Moves [][2]int64 `json:"moves,omitempty"` // T of the start and the end of each move of a whole queue
}
