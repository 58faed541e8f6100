package evidence

import (
	"fmt"
	"strings"
)

// OutputLines is how many lines each attempt writes in a run with output.
const OutputLines = 20

// OutputLine returns a line of the output of an attempt. Lines span blocks and have characters of several bytes.
func OutputLine(fence int64, n int) string {
	return fmt.Sprintf("%d line %d %s\n", fence, n, strings.Repeat("ä€", 3*n))
}

// FollowedFile has a line for each Followed.
const FollowedFile = "followed.jsonl"

// Followed is what a reader had of the output of a job when it saw the job end.
type Followed struct {
	Queue    string         `json:"q"`
	ID       string         `json:"id"`
	Fence    int64          `json:"fence"`
	Pieces   []FollowedText `json:"pieces"`
	HasEnded bool           `json:"ended"`            // false: the reader gave up
	IsLate   bool           `json:"late,omitempty"`   // it began after all faults
	Warned   bool           `json:"warned,omitempty"` // the log of the job says that the end is missing
	Restarts int            `json:"restarts,omitempty"`
	Switches int            `json:"switches,omitempty"` // to another node
}

// FollowedText is a text and its place in the output.
type FollowedText struct {
	Offset int    `json:"offset"`
	Text   string `json:"text"`
}

// Events of output that a scenario can need.
const (
	FollowedOutputs    = "outputs followed to their end"
	RestartedOutputs   = "outputs that began again"
	FollowersOfNewNode = "followers that changed their node"
)
