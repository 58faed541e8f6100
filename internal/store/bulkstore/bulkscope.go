package bulkstore

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Scope ties together the calls of one action of an operator. Such an action first lists or counts jobs, and
// then changes only those jobs with bulk operations. The zero value restricts and records nothing.
type Scope struct {
	States []jobdata.State // narrows queue.Unfinished to some of UnfinishedStates
	Start  *store.Snapshot // later jobs are skipped; nil: the call takes its own

	// For a page of ended jobs.
	NewestFirst bool
	Cursors     *[]string // receives, for each job, the cursor that continues after it

	// For a count.
	Record *IDSet                  // receives the counted jobs
	Sizes  map[jobdata.State]int64 // receives their number in each state

	// For an operation.
	Only   *IDSet    // it skips all other jobs, and deletes from the set those that it has dealt with
	Strict *SetAside // shared by the operations on one queue; the caller finishes it
	Undo   *UndoJobs // shared by the retries in all queues; the caller finishes it
	Due    *DueTime  // makes queue.Client.EditAll a reschedule

	// For a retry or an edit: see the fields of Change.
	KeepAfterEnd bool
	Resumed      *ResumedFlows
}

// DueTime says when rescheduled jobs are due: at At, or after Delay if At is zero. If Over is set, their due
// times are spread over a period of that length, which begins at that time.
type DueTime struct {
	Delay, Over time.Duration
	At          time.Time
}
