package bulkstore

import (
	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// Change is an action on jobs that the caller names by their ids. Each action reads only its own fields.
type Change struct {
	// Action is store.ActionCancel, ActionRemove, ActionReschedule, ActionRetry or ActionEdit.
	Action string

	Force     bool    // a removal also takes active jobs
	Due       DueTime // of a reschedule. A retry has only Over.
	FromStart bool    // a retry deletes the saved values
	Priority  *int    // the new priority after a retry or an edit

	// The other new values of an edit: see queue.Edit.
	Payload     []byte
	Kind, Queue string
}

// Changed is what a Change has done to one job.
type Changed struct {
	Queue string        // differs from the queue that the caller has named if the job had been moved from there
	State jobdata.State // the new state after a cancel, and otherwise the state that the job had
	Err   error
}
