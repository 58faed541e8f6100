package flowrules

// MaxOpenIfFull is how many open jobs a flow may have in its queues while Redis is full.
const MaxOpenIfFull = 100

// Room returns how many jobs the flow may enqueue on a full Redis.
func (f *Flow) Room() int { return max(MaxOpenIfFull-max(f.Taken()-f.Missing, 0), 0) }

// Taken counts the open jobs that a pass has taken. They are in their queues, or missing.
func (f *Flow) Taken() (open int) {
	for _, s := range f.Status.Steps {
		open += max(s.Sent-s.Completed-s.Failed, 0) // a deferred step keeps its completed jobs
	}
	return open
}

// RoomForNew is Room for jobs that no pass has taken yet. Missing jobs come first.
func (f *Flow) RoomForNew() int {
	if f.Missing > 0 {
		return 0
	}
	return f.Room()
}

// Admit returns how many of the missing jobs on a page of the scan may be enqueued on a full
// Redis. It counts the others as missing.
func (f *Flow) Admit(found int) int {
	f.Missing = max(f.Missing, f.Scan.Missing+found)
	admitted := min(found, f.Room())
	f.Missing, f.Scan.Missing = f.Missing-admitted, f.Scan.Missing+found-admitted
	return admitted
}
