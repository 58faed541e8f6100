package evidence

// StallsFile has a line for each Stall. Only runs on three machines write it.
const StallsFile = "stalls.jsonl"

// Stall is a time in which the computer that runs the test, or its disk, stood still. All three
// machines of a run share that computer, so a stall hits them at once, which no fault of the plan does.
type Stall struct {
	T    int64 `json:"t"`    // of its start
	Took int64 `json:"took"` // µs
}
