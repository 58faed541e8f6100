package history

// ResumeWork describes jobs that save and wait. The zero value makes none.
// An item takes as long as a handler does otherwise. Shares are per thousand jobs.
type ResumeWork struct {
	Signalled int `json:"signalled"`  // share that waits for a signal, which is sent at about that time
	TimingOut int `json:"timing_out"` // share that is woken early, and whose signal is sent around its deadline
	Items     int `json:"items"`      // of each other job; it saves its cursor after each
	Stuck     int `json:"stuck"`      // share of these that always saves the same cursor, and is discarded

	Share int `json:"share,omitempty"` // of such jobs in the run; default: all
}

// Values of Move.What for jobs that save and wait. Key is the name of the value or the signal.
const (
	SaveValue = "save"   // the attempt with Fence and Session stored the value with Sum; Verb is NewValue if it differs from the last
	Wake      = "wake"   // delayed -> waiting: its signal has come
	Wait      = "wait"   // the job waits for a signal until Due
	Signal    = "signal" // the name got its outcome: Verb is Came or TimedOut. It is also the Op.Verb of the call
)

// Values of Move.Verb for these moves. The last two are also the Mark.Status of a Signalled.
const (
	NewValue = "NEW"
	Came     = "CAME"
	TimedOut = "NULL"
)

// Values of Mark.E for jobs that save and wait.
const (
	Loaded    = "load"   // the attempt goes on at Item, of Items
	ItemDone  = "item"   // it has done Item
	Saved     = "saved"  // Redis has answered the save of the cursor Item; Status is ok or lost
	Signalled = "signal" // the wait is over; Status is Came, TimedOut, or a value that nobody sent
)
