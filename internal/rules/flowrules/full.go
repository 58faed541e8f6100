package flowrules

// This file limits the enqueues of a flow while Redis is out of memory. A full Redis refuses enqueues, so a running
// flow could never finish. The sweeper's passes (its units of work on one flow) therefore bypass the memory limit,
// but keep only 100 jobs of the flow in its queues at a time, so that a large batch does not use up even more
// memory.
//
// For example, passes have taken 500 jobs to enqueue, and Redis has refused 440 of them. Taken returns 500.
// After a scan has counted the 440 missing jobs, the flow knows that 60 jobs are in the queues, and Room allows
// 40 more.

// MaxOpenIfFull is how many unfinished jobs a flow may have in its queues while Redis is full.
const MaxOpenIfFull = 100

// Room returns how many more jobs the flow may enqueue while Redis is full.
func (f *Flow) Room() int { return max(MaxOpenIfFull-max(f.Taken()-f.Missing, 0), 0) }

// Taken counts the unfinished jobs that passes have taken to enqueue. Each of these jobs is in its queue, or is
// missing because the enqueue has failed.
func (f *Flow) Taken() (open int) {
	for _, s := range f.Status.Steps {
		// The difference can be negative for a deferred step. That is a step that undoes work, such as a refund,
		// whose start a retry has taken back so that the work can run again first (undo.go). If 2 of its 5 jobs
		// had completed, its Sent goes back to 0 while Completed stays 2.
		open += max(s.Sent-s.Completed-s.Failed, 0)
	}
	return open
}

// RoomForNew returns how many jobs the flow may enqueue for the first time while Redis is full. It returns 0
// while jobs are missing, so that the missing jobs get the room first.
func (f *Flow) RoomForNew() int {
	if f.Missing > 0 {
		return 0
	}
	return f.Room()
}

// Admit is called while Redis is full, with the number of missing jobs that one page of the scan has found. It
// returns how many of these jobs may be enqueued, and counts the others as still missing.
func (f *Flow) Admit(found int) int {
	// The count of the last scan and the count of this scan so far may include the same jobs, so they are not added.
	f.Missing = max(f.Missing, f.Scan.Missing+found)
	admitted := min(found, f.Room())
	f.Missing -= admitted
	f.Scan.Missing += found - admitted
	return admitted
}
