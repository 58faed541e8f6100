// Package edits has the words with which a run records its edits, and by which the judge reads them.
package edits

// Moves of the log.
const (
	Edit   = "edit"   // the job has new values, and stays in its queue
	Leave  = "leave"  // waiting, delayed or dead -> cancelled: the id is reserved while the job moves
	Arrive = "arrive" // the job is stored in its new queue, or again in its old one
	Depart = "depart" // the old queue has learned of the arrival
)

// Verb is that of a call of "kelpie jobs edit".
const Verb = "edit"

// UnknownKind is a kind for which no node has a handler.
const UnknownKind = "chaos.unknown"

// Events that a scenario can need.
const (
	KilledBeforeArrival = "moves killed before the arrival"
	KilledAfterArrival  = "moves killed after the arrival"
	MovedJobs           = "jobs moved to another queue"
	EditedRuns          = "runs of edited jobs"
	EditedPayloads      = "runs with an edited payload"
	MovedOnlyAttempts   = "moved jobs with one attempt" // that have started
)
