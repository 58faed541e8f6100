package evidence

// StallsFile has a line for each Stall. Only runs on three machines write it.
const StallsFile = "stalls.jsonl"

// Stall is a time in which the computer that runs the test, or its disk, stood still. The three simulated machines
// of a run share that computer, so a stall stops them all at once, through no fault of Kelpie. If work paused for
// too long during a stall, the judge's verdict is therefore UNKNOWN and not FAIL.
type Stall struct {
	T    int64 `json:"t"`    // when the stall began
	Took int64 `json:"took"` // µs
}
