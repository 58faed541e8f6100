// Package chance names situations in which a protection must act. A scenario needs them as
// coverage. The judge counts the situation and not the act, so a build without the protection has
// the same count.
package chance

// A run provokes these if its scenario needs them.
const (
	CancelOfMissingJob = "missing jobs of cancelled flows"         // that no sweeper had enqueued
	RemovalBeforeStep  = "steps behind a removed job"              // that need its completion
	EndDuringLostLooks = "flow jobs completed during lost replies" // to flowlook.lua
	CancelOnDeadNode   = "cancelled jobs of dead nodes"            // that were still active at the cancel
)

// LateResult is the result of an old attempt that arrives while a newer one has the job.
const LateResult = "late results for running jobs"
