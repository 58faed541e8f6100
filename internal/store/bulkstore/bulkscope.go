package bulkstore

import (
	"time"

	"github.com/kelpiehq/kelpie/internal/jobdata"
	"github.com/kelpiehq/kelpie/internal/store"
)

// Scope ties together the calls that make up one action of an operator. For example, the operator asks to retry all
// dead jobs, is told that these are 500, and confirms a minute later. The action must then retry these 500 jobs,
// and not the jobs that have died in the meantime. So the count records its jobs in the Scope, and the bulk
// operation changes only those jobs. The zero value restricts nothing and records nothing.
type Scope struct {
	States []jobdata.State // narrows queue.Unfinished to some of UnfinishedStates
	Start  *store.Snapshot // jobs that arrive after this snapshot are skipped; if nil, the call takes its own

	// These fields apply to a call that reads a page of ended jobs.
	NewestFirst bool
	Cursors     *[]string // receives, for each job, the cursor that continues after it

	// These fields apply to a call that counts jobs.
	Record *IDSet                  // receives the counted jobs
	Sizes  map[jobdata.State]int64 // receives the number of counted jobs in each state

	// These fields apply to a bulk operation. It puts off the jobs that it collects in Strict and Undo, and the
	// caller must deal with these jobs after the last operation.
	Only   *IDSet    // the operation skips all other jobs, and deletes the handled jobs from this set
	Strict *SetAside // shared by all operations on one queue
	Undo   *UndoJobs // shared by the retries in all queues
	Due    *DueTime  // makes queue.Client.EditAll reschedule the jobs

	// These fields apply to a retry or an edit, and mean the same as in Change.
	KeepAfterEnd bool
	Resumed      *ResumedFlows
}

// DueTime says when rescheduled jobs are due: at At, or after Delay if At is zero. If Over is set, their due
// times are spread over a period of that length, which begins at that time.
type DueTime struct {
	Delay, Over time.Duration
	At          time.Time
}
