package history

// A long job can save its progress, so that a later attempt resumes there, and it can wait for a signal from
// outside. Some chaos runs test that faults neither lose a saved value nor a signal. Their jobs either work through
// numbered items and save a cursor (the number of the next item) after each, or wait for a signal. The settings for
// such jobs are defined here, with the names under which the history records their events.

// ResumeWork describes the jobs of a run that save their progress or wait for a signal. With the zero value, a run
// has no such jobs. One item takes as long as the whole handler of an ordinary job. Shares are per thousand jobs.
type ResumeWork struct {
	Signalled int `json:"signalled"` // share that waits for a signal, which is sent at about the same time
	// TimingOut is the share that is woken early, and whose signal is sent around the deadline of its wait.
	TimingOut int `json:"timing_out"`
	Items     int `json:"items"` // how many items each of the other jobs works through
	Stuck     int `json:"stuck"` // share of the jobs with items that always saves the same cursor, and is discarded

	Share int `json:"share,omitempty"` // share of all the run's jobs that save or wait; default: all
}

// Values of Move.What for jobs that save and wait. Key is the name of the value or the signal.
const (
	// SaveValue says that the attempt with Fence and Session stored a value with checksum Sum. Verb is NewValue if
	// the value has changed.
	SaveValue = "save"
	Wake      = "wake" // delayed -> waiting: its signal has come
	Wait      = "wait" // the job waits for a signal until Due
	// Signal says that a wait got its outcome, with Verb Came or TimedOut. It is also the Op.Verb of a call that
	// sends a signal.
	Signal = "signal"
)

// Values of Move.Verb for these moves. Came and TimedOut are also values of Mark.Status if Mark.E is Signalled.
const (
	NewValue = "NEW"
	Came     = "CAME"
	TimedOut = "NULL"
)

// Values of Mark.E for jobs that save and wait.
const (
	Loaded    = "load"   // the attempt has loaded its cursor, and resumes at Item of Items
	ItemDone  = "item"   // the attempt has done Item
	Saved     = "saved"  // Redis has answered the save of the cursor Item; Status is ok or lost
	Signalled = "signal" // the wait is over; Status is Came, TimedOut, or a value that nobody sent
)
