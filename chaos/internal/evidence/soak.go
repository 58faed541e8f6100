package evidence

// A soak test uses many features together for a long time, to find leaks. The types here record two of them for the
// judge: the ticks of a crontab, and the lag of a replica with a slower disk.

// Events that count the minutes of a soak in which a feature was used. A scenario requires enough of these minutes,
// so that a feature which stops early cannot pass unnoticed.
const (
	MinutesWithOutput = "minutes with followed output"
	MinutesWithCalls  = "minutes with calls of many jobs"
	MinutesWithLines  = "minutes with runs of lines"
	MinutesWithMoves  = "minutes with a moved queue"
	MinutesWithLags   = "minutes with a slower replica"
)

// WrittenPrefix begins the ids of those jobs of a soak that write output.
const WrittenPrefix = "written-"

// The files in a run's folder that store one LineTick, or one Lag, on each line.
const (
	LinesFile = "lines.jsonl"
	LagsFile  = "lags.jsonl"
)

// LineTick says what became of one tick (due time) of one line of a crontab.
type LineTick struct {
	T      int64   `json:"t"` // when the tick was due
	Line   string  `json:"line"`
	State  string  `json:"state"`            // of its job; "": the schedule lists no job
	Starts []int64 `json:"starts,omitempty"` // T of each start, as the command itself recorded it
}

// Lag says how long the slower replica took to get the writes that the master had at T.
type Lag struct {
	T       int64  `json:"t"`
	Replica string `json:"replica"`
	Took    int64  `json:"took"` // µs
}
