package bulkstore

import (
	"cmp"
	"fmt"
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
)

// An operator can name jobs by their ids and cancel, remove, reschedule, retry or edit them. All five actions take
// the same way through Kelpie, so one type describes each of them with its options (Change), and another type
// describes the outcome for a job (Changed). Package jobstore carries out the change.

// Change is an action on jobs that the caller names by their ids. Each action reads only its own fields.
type Change struct {
	// Action is store.ActionCancel, ActionRemove, ActionReschedule, ActionRetry or ActionEdit.
	Action string

	Force     bool    // a removal also removes active jobs
	Due       DueTime // the new due time of a reschedule; a retry uses only its field Over
	FromStart bool    // a retry deletes the saved values
	Priority  *int    // the new priority after a retry or an edit

	// The other new values of an edit: see queue.Edit.
	Payload     []byte
	Kind, Queue string

	// EditVersion makes an edit fail with jobdata.ErrChanged unless the job still has this jobdata.EditVersion.
	EditVersion string
	// KeepAfterEnd makes a retry or an edit keep the job for at least an hour after its end, so that an operator
	// can see whether her repair has worked. It is meant for one job, because many would fill Redis.
	KeepAfterEnd bool
	// Spread is shared by several retries or reschedules, so that each call continues the due times of the call
	// before. It may be nil.
	Spread *Spread
	// Resumed receives the flows that a retry changes. Retries that share the record also know when an earlier
	// retry has already restarted a whole flow. It may be nil.
	Resumed *ResumedFlows
}

// CheckOver returns jobdata.ErrBadInput unless due times can be spread over the duration d.
func CheckOver(d time.Duration) error {
	if d < 0 || d > jobdata.MaxDelay {
		return fmt.Errorf("over %v: must be 0 to 100 years%w", d, jobdata.BadInput)
	}
	return nil
}

// CheckRetry returns an error for the first invalid option of a retry.
func (c Change) CheckRetry() error {
	return cmp.Or(CheckOver(c.Due.Over), jobdata.CheckPriority(c.Priority))
}

// CheckEdit returns an error for the first invalid value of an edit.
func (c Change) CheckEdit(maxPayload int) error {
	if c.Payload == nil && c.Kind == "" && c.Priority == nil && c.Queue == "" {
		return fmt.Errorf("the edit is empty: give a payload, a kind, a priority or a queue%w", jobdata.BadInput)
	}
	return cmp.Or(
		jobdata.CheckName("kind", cmp.Or(c.Kind, "unchanged")), jobdata.CheckName("queue", cmp.Or(c.Queue, "unchanged")),
		jobdata.CheckPriority(c.Priority), jobdata.CheckPayload(c.Payload, maxPayload))
}

// Changed is what a Change has done to one job.
type Changed struct {
	Queue string        // differs from the queue that the caller has named if the job had been moved from there
	State jobdata.State // after a cancel, the job's new state; after other actions, its former state
	Err   error
}
