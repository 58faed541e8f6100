package evidence

// If work is not getting done, "kelpie top" must tell the operator. To test that, long runs and runs without faults
// call the command every 5 s, and record the problems that it shows. One such call is a "look". The judge finds the
// real troubles in the rest of the history, and compares them with the looks.

// LooksFile has a line for each Look.
const LooksFile = "looks.jsonl"

// Events that a scenario can require. Each counts the troubles that lasted so long that "kelpie top" had to report
// them.
const (
	StalledQueues  = "queues that stood still"
	FailingKinds   = "kinds that only failed"
	LongRefusals   = "long refusals of Redis"
	GapsOfSchedule = "gaps of schedules"
)

// Look is the result of one call of "kelpie top --json".
type Look struct {
	T        int64     `json:"t"` // when the call began
	End      int64     `json:"end"`
	Error    string    `json:"error,omitempty"` // what the command has printed if it failed, as it does without Redis
	Problems []Problem `json:"problems,omitempty"`
}

// Problem is one problem that the command has shown, with only the fields that the judge reads.
type Problem struct {
	Key    string `json:"key"`
	Rule   string `json:"rule"`
	Queue  string `json:"queue,omitempty"`
	Title  string `json:"title"`
	Detail string `json:"detail,omitempty"`
}
