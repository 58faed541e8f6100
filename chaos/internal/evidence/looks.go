package evidence

// LooksFile has a line for each Look.
const LooksFile = "looks.jsonl"

// Names of Coverage. Each counts the troubles that lasted so long that "kelpie top" had to report them.
const (
	StalledQueues  = "queues that stood still"
	FailingKinds   = "kinds that only failed"
	LongRefusals   = "long refusals of Redis"
	GapsOfSchedule = "gaps of schedules"
)

// Look is the result of one call of "kelpie top --json".
type Look struct {
	T        int64     `json:"t"` // of its start
	End      int64     `json:"end"`
	Error    string    `json:"error,omitempty"` // what the command has printed if it failed, as it does without Redis
	Problems []Problem `json:"problems,omitempty"`
}

// Problem has the fields of a problem that the judge reads.
type Problem struct {
	Key    string `json:"key"`
	Rule   string `json:"rule"`
	Queue  string `json:"queue,omitempty"`
	Title  string `json:"title"`
	Detail string `json:"detail,omitempty"`
}
