package store

import "time"

// Scope binds a listing, a count or a bulk operation to the plan of an operator. The zero value binds nothing.
type Scope struct {
	States []State   // narrows queue.Unfinished to some of UnfinishedStates
	Start  *Snapshot // later jobs are skipped; nil: the call takes its own

	// For a page of ended jobs.
	NewestFirst bool
	Cursors     *[]string // gets the cursor behind each job

	// For a count.
	Record *IDSet          // gets the jobs
	Sizes  map[State]int64 // gets their number in each state

	// For an operation.
	Only   *IDSet    // it skips all other jobs, and deletes from the set those that it has dealt with
	Strict *SetAside // shared by the operations on one queue; the caller finishes it
	Undo   *UndoJobs // shared by the retries in all queues; the caller finishes it
	Due    *DueTime  // makes queue.Client.EditAll a reschedule
}

// DueTime is when rescheduled jobs are due: at At, or if that is zero, after Delay. Over spreads them from then on.
type DueTime struct {
	Delay, Over time.Duration
	At          time.Time
}
