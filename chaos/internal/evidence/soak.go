package evidence

// Names of Coverage that count minutes of a soak, so that a feature must be used from its start to its end.
const (
	MinutesWithOutput = "minutes with followed output"
	MinutesWithCalls  = "minutes with calls of many jobs"
	MinutesWithLines  = "minutes with runs of lines"
	MinutesWithMoves  = "minutes with a moved queue"
	MinutesWithLags   = "minutes with a slower replica"
)

// WrittenPrefix begins the ids of those jobs of a soak that write output.
const WrittenPrefix = "written-"

// Files of a soak, with a line for each LineTick and each Lag.
const (
	LinesFile = "lines.jsonl"
	LagsFile  = "lags.jsonl"
)

// LineTick says what became of one tick of a crontab's line.
type LineTick struct {
	T      int64   `json:"t"` // of the tick
	Line   string  `json:"line"`
	State  string  `json:"state"`            // of its job; "": the schedule has listed none
	Starts []int64 `json:"starts,omitempty"` // T at which its command has started, by its own record
}

// Lag says how long the slower replica took to get the writes that the master had at T.
type Lag struct {
	T       int64  `json:"t"`
	Replica string `json:"replica"`
	Took    int64  `json:"took"` // µs
}
